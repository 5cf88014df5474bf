package backup

import (
	"context"
	stderrors "errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// The service makes a generation whenever one is due, keeps the log of the newest good one, and deletes old
// ones. It has no state of its own: the names in the place show what is left to do, so it may be killed at
// any time. Four kinds of goroutines keep slow work apart:
//
//	Serve   full backups, checks and expiry, unless another service does them
//	repeat  one deletes expired generations, and one saves changed settings (service_upkeep.go)
//	logs    one for each log, so that a full backup or a failure delays none (service_logs.go)
//	watch   reports to the scheduler, and gives up logs that are stuck, also while the bucket is away

// Schedule configures the service.
type Schedule struct {
	// Options are those of each full backup. Since, Keep, Begin and Progress are ignored.
	Options
	// Destination is the name under which the scheduler records the backups.
	Destination string
	Every       time.Duration
	// Retain is how far back moments stay restorable; with 0, no generation expires.
	Retain time.Duration
	// Log is set if each generation gets a log. One that is MaxLag behind is given up.
	Log    bool
	MaxLag time.Duration
	// LookEvery is how often the service checks that the newest generation is still there; 0 means a minute.
	LookEvery time.Duration
	// Say receives a line for each event.
	Say func(text string)
}

const (
	// serviceTick is how often the service looks whether something is due.
	serviceTick = time.Second
	// repairEvery is the least time between a generation and one that replaces it because of a gap.
	repairEvery = time.Hour
	// mostLogs is the number of generations whose logs a service looks at when it starts.
	mostLogs = api.MaxBackupBarriers / 2
	// longestRetry is the longest pause after a failure.
	longestRetry = time.Minute
)

// service is a running schedule.
type service struct {
	Schedule
	*Cluster
	place *storage.Place
	// all are the generations as of the last listing, and unusable has those that this process has given up.
	all      []*Generation
	unusable map[uint64]bool
	// relied is the newest good generation, and looked is when the service last found it complete.
	relied *Generation
	looked time.Time
	// outdated is the timestamp of the last generation before a restore of all keys, or before a loss. restoring
	// has the keyspaces that were being restored since the last generation began.
	outdated  uint64
	restoring map[string]bool
	logs      logs
	// sweepNow and settingsNow wake the jobs of service_upkeep.go.
	sweepNow, settingsNow chan struct{}
	// newest is the newest good backup. serverAhead is the time by which the place's clock is ahead, which only
	// a write shows. Until then 0 is near enough, because an object store refuses a clock that is hours off.
	newest      atomic.Pointer[Manifest]
	serverAhead atomic.Int64

	mu sync.Mutex // guards the fields below
	// good is the timestamp of the newest good generation.
	good uint64
	// failures has the last error of each activity that has not succeeded since.
	failures map[string]string
	// spare is set while another service reports to the scheduler.
	spare bool
}

// Serve runs a schedule until ctx ends. It repeats what fails, and returns an error only if the place belongs
// to another kind of backups, another keyspace or another key, or if it needs a key.
func Serve(ctx context.Context, c *Cluster, place *storage.Place, o Schedule) error {
	s := &service{
		Schedule: o, Cluster: c, place: place, unusable: make(map[uint64]bool), failures: make(map[string]string),
		restoring: make(map[string]bool), sweepNow: make(chan struct{}, 1), settingsNow: make(chan struct{}, 1),
	}
	s.logs.service = s
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { s.watch(ctx) })
	watching.Go(func() { s.repeat(ctx, "retention", s.sweepNow, sweepEvery, s.sweep) })
	watching.Go(func() { s.repeat(ctx, "settings", s.settingsNow, tendEvery, s.settingsKeeper()) })
	refusal := s.workAgain(ctx)
	cancel()
	s.logs.stopAll()
	watching.Wait()
	if refusal != nil {
		s.spare, s.failures = false, map[string]string{"backup": api.BackupRefusal + refusal.Error()}
	}
	s.report(context.WithoutCancel(ctx))
	return refusal
}

// workAgain repeats work until ctx ends, or until it returns a misuseError.
func (s *service) workAgain(ctx context.Context) error {
	pauses := wait.Backoff{First: time.Second, Longest: longestRetry}
	for {
		began := time.Now()
		err := s.work(ctx)
		switch {
		case ctx.Err() != nil:
			return nil //nolint:nilerr // the end of ctx is the ordinary way to stop the service
		case stderrors.As(err, new(misuseError)):
			return err
		case !stderrors.As(err, new(*rival)):
			s.note("backup", err)
		}
		if time.Since(began) > 2*longestRetry {
			pauses.Reset()
		}
		pauses.Sleep(ctx) // work notices the end of ctx
	}
}

// note records the outcome of an activity, and warns of a new error.
func (s *service) note(activity string, err error) {
	s.mu.Lock()
	before := s.failures[activity]
	delete(s.failures, activity)
	if err != nil {
		s.failures[activity] = err.Error()
	}
	s.mu.Unlock()
	if err != nil && err.Error() != before {
		s.Warn(err.Error() + "; the service tries again")
	}
}

// work waits until no other service works, and then works until something fails.
func (s *service) work(ctx context.Context) error {
	confirmed, err := checkPlace(ctx, s.place, s.id, s.Keyspace)
	if err == nil {
		err = s.checkPlaintext(ctx, s.place, s.Plaintext)
	}
	if err != nil {
		return err
	}
	signal(s.sweepNow) // before the first write, which a full place refuses
	r := newRun(s.place, fmt.Sprintf("service-%d-", s.id), s.Host)
	defer r.end(ctx)
	seen, err := s.awaitVacancy(ctx, r, confirmed)
	if err != nil {
		return err
	}
	s.setSpare(false)
	for _, o := range seen.dead {
		_ = s.place.Delete(ctx, o) // it has no effect on backups
	}
	if err := r.save(ctx); err != nil {
		return err
	}
	return r.during(ctx, func() {}, func(ctx context.Context) error {
		err := s.list(ctx)
		s.serverAhead.Store(int64(time.Until(seen.now)))
		signal(s.sweepNow)
		for err == nil {
			if err = s.step(ctx); err == nil {
				wait.Sleep(ctx, serviceTick)
				err = ctx.Err()
			}
		}
		return err
	})
}

// awaitVacancy is a spare until no other service works. Unless the command line is confirmed, the other
// service's first generation may show that this service is no spare for it.
func (s *service) awaitVacancy(ctx context.Context, r *run, confirmed bool) (sighting, error) {
	var first *rival
	seen, err := r.begin(ctx, func(other *rival) (err error) {
		if !confirmed {
			if confirmed, err = checkPlace(ctx, s.place, s.id, s.Keyspace); err != nil {
				return err
			}
		}
		if first == nil || first.Name != other.Name {
			first = other
			s.Say(other.Error() + ": this one is a spare")
		}
		// The other may have been killed, and the log must not wait until that is certain.
		s.waitAsSpare(ctx, other.Modified.After(first.Modified) && other.silent < 3*renewEvery/2)
		return nil
	})
	if err == nil && first != nil { // the other service may have got a new key meanwhile
		_, err = checkPlace(ctx, s.place, s.id, s.Keyspace)
	}
	return seen, err
}

func (s *service) setSpare(on bool) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed, s.spare = s.spare != on, on
	return changed
}

// waitAsSpare keeps the log unless the other service is known to be alive.
func (s *service) waitAsSpare(ctx context.Context, alive bool) {
	s.setSpare(alive)
	if alive {
		s.logs.stopAll()
		return
	}
	s.note("backup", s.list(ctx))
}

// list reads the generations, and starts the logs that they need.
func (s *service) list(ctx context.Context) error {
	catalog, err := OpenCatalog(ctx, s.place, s.id)
	if err != nil {
		return err
	}
	s.all, s.looked = catalog.Generations, time.Time{}
	var good []*Manifest
	opened := 0
	for _, g := range slices.Backward(s.all) {
		// The logs of older ones may have been running at a kill. Only ending them removes their barriers.
		if !g.Checked || opened == mostLogs {
			continue
		}
		opened++
		m, err := Open(ctx, g.place)
		if storage.Interrupted(err) {
			return err
		}
		if err != nil {
			if len(good) == 0 {
				s.giveUp(g, err)
			}
			break
		}
		s.mu.Lock()
		s.good = max(s.good, g.Timestamp)
		s.mu.Unlock()
		if g.Expired.IsZero() {
			if s.relied == nil || g.Timestamp > s.relied.Timestamp {
				s.relied = g
				s.note("place", nil)
			}
			good = append(good, m)
		} else {
			s.logs.abandon(ctx, m)
		}
	}
	if len(good) > 0 {
		s.newest.Store(good[0])
		signal(s.settingsNow)
		for _, name := range good[0].Restoring {
			s.restoring[name] = true
		}
	}
	if s.Log {
		s.logs.keep(ctx, good)
	}
	return nil
}

// giveUp makes a new generation due in place of one that cannot be completed, read or continued.
func (s *service) giveUp(g *Generation, why error) {
	if !s.unusable[g.Timestamp] {
		s.Warn(fmt.Sprintf("generation %s is given up: %v", g.Name(), why))
	}
	s.unusable[g.Timestamp] = true
}

// step does the next thing that is due.
func (s *service) step(ctx context.Context) error {
	var last Generation
	if len(s.all) > 0 {
		last = *s.all[len(s.all)-1]
	}
	if err := s.lookAtPlace(ctx, last.Timestamp); err != nil {
		return err
	}
	// Before the timestamp: a restore that ends in between would otherwise be in the generation in part.
	keyspaceRestored, err := s.watchRestores(ctx)
	if stderrors.As(err, new(restoringError)) {
		s.outdated = last.Timestamp
		s.note("backup", err)
		return nil
	}
	if err != nil {
		return err
	}
	now, err := s.now(ctx)
	if err != nil {
		return err
	}
	switch usable := last.Timestamp > 0 && !s.unusable[last.Timestamp] && last.Expired.IsZero(); {
	case usable && !last.Checked:
		err = s.generate(ctx, last)
	case last.Timestamp == s.outdated || s.due(&last, usable, keyspaceRestored, now):
		err = s.generate(ctx, Generation{Cluster: s.id, Timestamp: now})
	}
	if err == nil {
		s.note("backup", nil)
	}
	return err
}

// watchRestores reports whether the restore of a keyspace has ended that the last generation lacks.
func (s *service) watchRestores(ctx context.Context) (ended bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, longestRetry)
	defer cancel()
	running, err := s.restoresInto(ctx, s.Keyspace)
	for _, name := range running {
		s.restoring[name] = true
	}
	for name := range s.restoring {
		ended = ended || !slices.Contains(running, name)
	}
	return ended, err
}

// now returns a new timestamp.
func (s *service) now(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, longestRetry)
	defer cancel()
	return s.timestamp(ctx)
}

// due reports whether a new generation must follow the last one.
func (s *service) due(last *Generation, usable, keyspaceRestored bool, now uint64) bool {
	age := now - min(now, last.Timestamp)
	gap, dead := s.logs.trouble(last.Timestamp)
	// A place that damages each backup would otherwise get one after the other.
	damaged := !usable && last.Complete && !last.Checked
	if gap || damaged {
		return age >= timestamp.Span(min(s.Every, repairEvery))
	}
	return age >= timestamp.Span(s.Every) || !usable || dead || keyspaceRestored && age >= timestamp.Span(repairEvery)
}

// generate completes a generation, reads it back, and lets older ones expire.
func (s *service) generate(ctx context.Context, g Generation) error {
	place := s.place.Sub(g.Name())
	m, err := s.backUp(ctx, place, &g)
	if err == nil {
		err = m.Check(ctx, func(uint64, uint64) {})
	}
	switch {
	case err == nil:
	case g.Complete && !storage.Interrupted(err), stderrors.As(err, new(hopelessError)),
		stderrors.As(err, new(*storage.KeyError)):
		s.giveUp(&g, err)
		return errors.Annotatef(err, "generation %s", g.Name())
	default:
		return err
	}
	if err := s.mark(ctx, &g, checkedMark); err != nil {
		return err
	}
	rows := m.Total.Rows + m.Total.Expiring.Rows
	s.relied = &Generation{Cluster: g.Cluster, Timestamp: g.Timestamp, place: place}
	s.note("place", nil)
	s.Say(fmt.Sprintf("generation %s is good: %s as of %s", g.Name(), form.Count(rows, "row"), form.TimeOf(g.Timestamp)))
	clear(s.restoring)
	if err := s.list(ctx); err != nil || s.Retain == 0 {
		return err
	}
	expiring, err := (&Catalog{s.place, s.all}).expiring(ctx, s.Retain)
	if err != nil {
		return err
	}
	for _, old := range expiring {
		if err := s.mark(ctx, old, expiredMark); err != nil {
			return err
		}
		s.Say(fmt.Sprintf("generation %s has expired, and is deleted in %s", old.Name(), linger))
	}
	return nil
}

func (s *service) mark(ctx context.Context, g *Generation, name string) error {
	return s.place.Sub(g.Name()).Put(ctx, name, []byte(time.Now().UTC().Format(time.RFC3339)+"\n"))
}

// backUp writes the full backup of a generation, unless that is complete.
func (s *service) backUp(ctx context.Context, place *storage.Place, g *Generation) (*Manifest, error) {
	if g.Complete {
		return Open(ctx, place)
	}
	o := s.Options
	o.Since, o.Keep, o.generation, o.Progress = nil, 0, g.Timestamp, func(uint64, uint64) {}
	if s.Log {
		o.Keep = max(s.MaxLag, continueFor) // until its log has a barrier
	}
	o.Begin = func(bytes uint64) {
		s.Say(fmt.Sprintf("writing generation %s, about %s", g.Name(), units.BytesSize(float64(bytes))))
		if most := float64(o.Rate) * float64(s.stores) * s.Every.Seconds(); o.Rate > 0 && float64(bytes) > most {
			s.Warn(fmt.Sprintf("with this --ratelimit the stores send at most %s in %s, so a backup may take longer than --every",
				units.BytesSize(most), s.Every))
		}
	}
	m, err := Write(ctx, s.Cluster, place, o)
	if g.Complete = m != nil; m != nil && err != nil {
		s.Warn(err.Error()) // its barrier lasts for continueFor
		return m, nil
	}
	return m, err
}
