package backup

import (
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// A standby is a restore that does not end. Its follower loads a full backup, and then replays the log in
// rounds. The standby's scheduler has all state (api.Fence), so the follower may be killed at any time.
// docs/internals/standby.md has the design.
//
//	fence.go              how a process becomes the only writer
//	standby_upstream.go   which round comes next; changes_tail.go reads a log while it grows
//	standby_round.go      a round, and its revert
//	standby_keyspaces.go  the keyspaces and the grants
//	promote.go            the end

// StandbyOptions configure a follower.
type StandbyOptions struct {
	// URL is the name under which a promotion opens the place.
	URL string
	// FromCluster chooses the source if the place has backups of several clusters.
	FromCluster uint64
	// With and Without are those of SettingsOptions. Grants follow the source unless Without names them.
	With, Without []string
	// WithoutRaw leaves raw keys out. Otherwise a backup that has some is refused.
	WithoutRaw bool
	Reports
}

// Reports are the functions with which a follower or a promotion reports, one call at a time.
type Reports struct {
	// Step and Progress are those of RestoreOptions. Warn receives what fails.
	Step, Warn func(text string)
	Progress   func(rows, bytes uint64)
	// Round is called after each round.
	Round func(api.Progress)
}

const (
	// The follower looks for new chunks at these intervals. Each request to an object store costs money.
	remotePollEvery, localPollEvery = time.Second, 100 * time.Millisecond
	// pollsPerListing is the number of these intervals after which it looks for new generations and settings.
	pollsPerListing = 10
)

// standby is a follower or a promotion in progress.
type standby struct {
	*Cluster
	Reports
	settings SettingsOptions
	// record is the scheduler's record. Only save changes it while the process holds the fence.
	record api.Fence
	from   *upstream
	// rawKeys is the error for raw keys in a later generation, or nil.
	rawKeys error
}

// FollowAsStandby makes an empty cluster a standby of the backups in a place, or continues with a standby. It
// runs until ctx ends. Once it has begun, it repeats what fails.
func FollowAsStandby(ctx context.Context, c *Cluster, place *storage.Place, o StandbyOptions) error {
	s := &standby{Cluster: c, Reports: o.Reports, from: &upstream{place: place}}
	s.settings = SettingsOptions{With: o.With, Without: o.Without, Note: o.Warn}
	if err := s.check(ctx, &o); err != nil {
		return err
	}
	claim := api.ChangeFence{To: api.Following, Source: s.record.Source}
	pauses := wait.Backoff{First: api.FenceRenewEvery, Longest: remoteChunkEvery}
	var failure error
	for running, begun, said := true, false, ""; running; running = pauses.Sleep(ctx) {
		f, err := c.pd.Fence(ctx)
		text := ""
		switch {
		case stderrors.As(err, new(*client.OtherClusterError)):
			return err
		case err != nil:
			text = err.Error() + "; the follower tries again"
		case f.State == api.Promoted:
			// To exit would also kill a promotion that runs in the follower's container.
			s.Warn("the standby is promoted, and this follower does nothing any more: stop it")
			<-ctx.Done()
		case !f.State.Standby() && begun:
			return cmp.Or(failure, errors.New("the standby was given up"))
		case f.State == api.Promoting && !f.Vacant:
			text = "a promotion is at work: the follower continues only if it fails"
			pauses.Reset()
		case f.State == api.Following && !f.Vacant:
			text = "the follower " + f.Holder + " is at work: this one waits"
			pauses.Reset()
		default:
			began := time.Now()
			if failure = s.holdFence(ctx, claim, s.follow); time.Since(began) > longestRetry {
				pauses.Reset()
			}
			text = failure.Error() + "; the follower tries again"
		}
		if begun = begun || err == nil; text != said && ctx.Err() == nil {
			said = text
			s.Warn(text)
		}
	}
	return nil
}

// check returns an error if the cluster cannot follow the place. It changes nothing in the cluster: a wrong
// address must not fence a cluster that serves programs.
func (s *standby) check(ctx context.Context, o *StandbyOptions) error {
	f, err := s.pd.Fence(ctx)
	switch s.record = f.Fence; {
	case err != nil:
		return err
	case f.State == api.Promoted:
		return errors.Errorf("the cluster was promoted, and no longer follows cluster %d: disable this service. "+
			"A new standby needs an empty cluster", f.Source.Cluster)
	case f.State == api.Fenced:
		return errors.New("the cluster is fenced, and is no standby: a new standby needs an empty cluster")
	case f.State.Standby() && o.FromCluster != 0 && o.FromCluster != f.Source.Cluster:
		return errors.Errorf("the standby follows cluster %d, not %d", f.Source.Cluster, o.FromCluster)
	}
	if err := s.chooseSource(ctx, cmp.Or(f.Source.Cluster, o.FromCluster)); err != nil {
		return err
	}
	s.record.Source = api.StandbySource{
		URL: o.URL, Cluster: s.from.cluster, WithoutRaw: o.WithoutRaw,
		WithoutGrants: slices.Contains(o.Without, grantsSection),
	}
	if f.Progress.Applied > 0 {
		return s.from.checkKey(ctx)
	}
	r, err := s.firstRestore(ctx)
	if err != nil {
		return err
	}
	r.Step = func(string) {}
	return inOrder(ctx, r.chooseKeyspace, r.checkCluster, r.checkSettings)
}

// chooseSource selects the backups of a cluster, or with the ID 0 those of the only cluster in the place.
func (s *standby) chooseSource(ctx context.Context, id uint64) error {
	u := s.from
	u.cluster = id
	if err := u.list(ctx); err != nil {
		return err
	}
	switch ids := u.Clusters(); {
	case len(ids) == 0 && id != 0:
		return errors.Errorf("%s has no complete backup of cluster %d", u.place, id)
	case len(ids) == 0:
		return errors.Errorf("%s has no complete backup: `shoal ctl backup --list` shows what it has", u.place)
	case len(ids) > 1:
		return errors.Errorf("%s has backups of the clusters %v: choose one with --from-cluster", u.place, ids)
	case ids[0] == s.id:
		return errors.Errorf("%s has the backups of this very cluster: name the standby's schedulers with --pd", u.place)
	default:
		u.cluster, u.Catalog = ids[0], u.Of(ids[0])
	}
	return nil
}

// checkKey returns an error if the place's key does not decrypt the newest backup.
func (u *upstream) checkKey(ctx context.Context) error {
	_, unreadable, err := u.newestGood(ctx, func(*Generation) bool { return true })
	if stderrors.As(unreadable, new(*storage.KeyError)) {
		return unreadable
	}
	return err
}

// newRestoring returns a restore of a backup into the standby.
func (s *standby) newRestoring(m *Manifest) *restoring {
	o := RestoreOptions{Load: s.ByIngest(), Puts: s.ByPuts(), Step: s.Step, Progress: s.Progress}
	return &restoring{
		RestoreOptions: o, Cluster: s.Cluster, chain: []*Manifest{m}, keyspaces: m.Keyspaces, expires: math.MaxInt64,
		forStandby: true,
	}
}

// firstRestore returns the restore with which the standby begins. An interrupted one keeps its generation.
func (s *standby) firstRestore(ctx context.Context) (*restoring, error) {
	begun := s.record.Progress.Target
	g, unreadable, err := s.from.newestGood(ctx, func(g *Generation) bool { return g.Timestamp == begun })
	if g == nil && err == nil {
		g, unreadable, err = s.from.newestGood(ctx, func(g *Generation) bool { return g.Expired.IsZero() })
	}
	switch {
	case g == nil:
		return nil, cmp.Or(err, unreadable, errors.Errorf("%s has no good generation yet: wait for the backup service", s.from.place))
	case !g.Backup.Data.HasTransactions():
		return nil, errors.Errorf("%s has only raw keys, whose changes have no log, so no standby can follow it", g.place)
	case g.Backup.Keyspace != "":
		return nil, errors.Errorf("%s has only the keyspace %q, and a standby needs backups of a whole cluster", g.place, g.Backup.Keyspace)
	}
	if err := s.checkRawKeys(g.Backup); err != nil {
		return nil, err
	}
	r := s.newRestoring(g.Backup)
	r.Settings = s.settings
	if r.Settings.Saved, err = s.from.Settings(ctx, s.from.cluster); err != nil {
		return nil, err
	}
	if s.followsGrants(r.Settings.Saved) {
		r.Settings.With = append(slices.Clone(r.Settings.With), grantsSection)
	}
	return r, nil
}

// checkRawKeys returns an error if the standby would lack keys of a backup without the user's consent.
func (s *standby) checkRawKeys(m *Manifest) error {
	for _, f := range m.Files {
		if f.rows.data == registration.RawData && f.Lasting.Rows+f.Expiring.Rows > 0 && !s.record.Source.WithoutRaw {
			return errors.Errorf("keyspace %q has raw keys, whose changes have no log, so a standby lacks them: "+
				"--without-raw-keys accepts that", f.rows.keyspace)
		}
	}
	return nil
}

// follow works as the holder of the fence until something fails. The next attempt has a new epoch, so no
// delayed commit of this attempt can disturb it.
func (s *standby) follow(ctx context.Context, f api.Fence) error {
	s.record = f
	s.from.forget()
	err := s.followRounds(ctx)
	if ctx.Err() == nil {
		reporting, cancel := context.WithTimeout(ctx, reportTimeout)
		defer cancel()
		_ = s.saveError(reporting, err.Error()) // the caller prints it
	}
	return err
}

func (s *standby) followRounds(ctx context.Context) error {
	if err := inOrder(ctx, s.load, s.tidy); err != nil {
		return err
	}
	poll := localPollEvery
	if s.from.place.Remote() {
		poll = remotePollEvery
	}
	var settings error
	for pauses := (wait.Backoff{First: poll, Longest: remoteChunkEvery}); ctx.Err() == nil; {
		if time.Since(s.from.listed) > pollsPerListing*poll {
			if err := s.from.list(ctx); err != nil {
				return err
			}
			settings = s.followSettings(ctx) // the rows continue without them
		}
		r, err := s.from.next(ctx, &s.record.Progress, false)
		if err == nil && r.from != nil {
			err = s.apply(ctx, r)
		}
		if err == nil {
			err = s.noteTroubles(ctx, r.obstacle, settings)
		}
		switch {
		case err != nil:
			return err
		case r.obstacle != "":
			s.from.forget() // a damaged file may be replaced
			pauses.Sleep(ctx)
		case r.from == nil:
			pauses.Reset()
			wait.Sleep(ctx, poll)
		}
	}
	return ctx.Err()
}

// load restores the full backup, unless that is done.
func (s *standby) load(ctx context.Context) error {
	if s.record.Progress.Applied > 0 {
		return nil
	}
	if err := s.from.list(ctx); err != nil {
		return err
	}
	r, err := s.firstRestore(ctx)
	if err != nil {
		return err
	}
	m := r.chain[0]
	if err := s.beginRound(ctx, m.Timestamp); err != nil {
		return err
	}
	if _, err := r.loadAll(ctx); err != nil {
		return err
	}
	return s.endRound(ctx, m.Timestamp, m.Keyspaces)
}

// tidy completes what follows the end of a round. It may be repeated.
func (s *standby) tidy(ctx context.Context) error {
	if err := s.endMarks(ctx, func(m mark) bool { return m.String() != api.StandbyBarrier }); err != nil {
		return err
	}
	return s.deleteKeyspaces(ctx)
}

// noteTroubles records what an administrator must know, for the health.
func (s *standby) noteTroubles(ctx context.Context, obstacle string, settings error) error {
	var all []string
	if obstacle != "" {
		all = append(all, fmt.Sprintf("%s; the standby stays at %s until the next full backup", obstacle,
			form.TimeOf(s.record.Progress.Applied)))
	}
	for _, err := range []error{s.rawKeys, errors.Annotate(settings, "the grants and revocations do not follow")} {
		if err != nil {
			all = append(all, err.Error())
		}
	}
	text := strings.Join(all, "; ")
	if text != "" && text != s.record.Progress.Error {
		s.Warn(text)
	}
	return s.saveError(ctx, text)
}

func (s *standby) saveError(ctx context.Context, text string) error {
	p := s.record.Progress
	if p.Error == text {
		return nil
	}
	p.Error = text
	return s.save(ctx, p, 0)
}

// checkHolder returns an error if another process has taken over. The stores reject the rows of a replaced
// process, but the scheduler accepts its changes of keyspaces and grants. So such a process first reads what
// it would change, and then calls checkHolder: it cannot undo a change that its successor has made.
func (s *standby) checkHolder(ctx context.Context) error {
	return insist(ctx, func() error { return s.pd.ReportFence(ctx, api.FenceReport{Epoch: s.record.Epoch}) })
}

// save replaces the scheduler's record of the progress. Unless moment is 0, the standby's later timestamps
// exceed those of the source at that moment, so that no key gets a lower version than it has there.
func (s *standby) save(ctx context.Context, p api.Progress, moment uint64) error {
	p.Sequence++
	report := api.FenceReport{Epoch: s.record.Epoch, Progress: &p}
	if moment > 0 {
		report.Above = lease.RestoreAbove(moment)
	}
	err := insist(ctx, func() error { return s.pd.ReportFence(ctx, report) })
	if err == nil {
		s.record.Progress = p
	}
	return err
}
