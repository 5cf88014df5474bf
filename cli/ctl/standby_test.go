//go:build e2e

package ctl

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup"
)

// sites are a source, the place of its generations, and a standby. Commands without --pd go to the standby.
type sites struct {
	t                      *testing.T
	source, place, standby string
	// generation is the path of the newest one, and stopLog ends its log.
	generation string
	stopLog    func()
}

// newSites runs commands at a new source, and makes its first generation.
func newSites(t *testing.T, commands ...string) *sites {
	s := &sites{t: t, source: newCluster(t), place: t.TempDir()}
	s.standby = newCluster(t)
	s.atSource(commands...)
	s.newGeneration()
	return s
}

func (s *sites) atSource(commands ...string) {
	for _, command := range commands {
		ctl(s.t, append(strings.Fields(command), "--pd", s.source)...)
	}
}

func (s *sites) newGeneration() {
	s.t.Setenv(endpointsVariable, s.source)
	s.generation = addGeneration(s.t, s.place)
	s.t.Setenv(endpointsVariable, s.standby)
	_, s.stopLog = inBackground(s.t, "backup", "--log", s.generation, "--pd", s.source)
}

// inBackground runs a command until stop is called, or the test ends.
func inBackground(t *testing.T, args ...string) (said *transcript, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	said, done := new(transcript), make(chan error, 1)
	go func() {
		_, err := said.run(ctx, args...)
		done <- err
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil || t.Failed() {
			t.Errorf("%q: %v: %s", args, err, said)
		}
	})
	t.Cleanup(stop)
	return said, stop
}

func (s *sites) fence() api.FenceStatus {
	f, err := apiOf(s.t, s.standby).Fence(s.t.Context())
	require.NoError(s.t, err)
	return f
}

// mark commits at the source, so that its log advances, and returns a timestamp from before that commit.
func (s *sites) mark() uint64 {
	ts, err := openDB(s.t, s.source).Now(s.t.Context())
	require.NoError(s.t, err)
	s.atSource("kv del --txn absent")
	return uint64(ts)
}

func (s *sites) awaitStandby() {
	s.t.Helper()
	ts := s.mark()
	eventually(s.t, "the standby has the source's state", func() bool { return s.fence().Progress.Applied >= ts })
}

func (s *sites) awaitLog() {
	ts := s.mark()
	eventually(s.t, "the log has the source's state", func() bool { return changesOf(s.t, s.generation).End >= ts })
}

func (s *sites) requireEqual(flags ...string) {
	s.t.Helper()
	require.Equal(s.t, scanned(s.t, append(flags, "--txn", "--pd", s.source)...), scanned(s.t, append(flags, "--txn")...))
}

// interruptRound runs a follower that ends between the writes and the end of its first round.
func (s *sites) interruptRound() {
	s.awaitLog()
	ctx, interrupt := context.WithCancel(s.t.Context())
	o := backup.StandbyOptions{URL: s.place, Reports: backup.Reports{
		Step: func(string) {}, Warn: func(string) {}, Round: func(api.Progress) {},
		Progress: func(rows, _ uint64) {
			if rows > 0 {
				interrupt()
			}
		},
	}}
	require.NoError(s.t, (&options{pd: s.standby, timeout: time.Minute}).withCluster(ctx, func(c *backup.Cluster) error {
		return backup.FollowAsStandby(ctx, c, placeOf(s.t, s.place), o)
	}))
	p := s.fence().Progress
	require.True(s.t, p.Unfinished())
}

// Clients that were opened before the fence read the last finished round in each way. Without its bucket, a
// promotion reverts the unfinished one.
func TestStandbyHidesAnUnfinishedRound(t *testing.T) {
	s := newSites(t, "kv put --txn changed old", "kv put deleted old")
	db, ctx := openDB(t, s.standby), t.Context()
	_, stop := inBackground(t, "restore", s.place, "--follow")
	s.awaitStandby()
	stop()
	s.atSource("kv put changed new", "kv del deleted", "kv put added new")
	s.interruptRound()
	foreign := openBank(t, s.standby)
	require.Equal(t, map[string]string{"changed": "new", "added": "new"}, foreign.all(t, now(t, foreign.client)))

	old := map[string]string{"changed": "old", "deleted": "old"}
	require.Equal(t, old, scanned(t))
	value, err := db.Get(ctx, []byte("changed"))
	require.NoError(t, err)
	require.Equal(t, "old", string(value))
	require.NoError(t, db.View(ctx, func(tx *shoal.Tx) error {
		ts, err := tx.Timestamp()
		require.EqualValues(t, s.fence().Progress.ReadAt, ts)
		return err
	}, shoal.Stale(0)))
	require.ErrorIs(t, db.Put(ctx, []byte("a"), []byte("1")), shoal.ErrDenied)
	fail(t, "this is a standby of cluster", "kv", "put", "a", "1")
	fail(t, "only after `shoal ctl promote`", "backup", t.TempDir())
	fail(t, "accepts no rows", "restore", s.generation, "--keyspace", "other")
	fail(t, "`shoal ctl promote` ends a standby", "fence", "--lift")

	s.stopLog()
	require.NoError(t, os.RemoveAll(s.place))
	fail(t, "nothing is changed", "promote")
	fail(t, "has no backup of cluster", "promote", t.TempDir())
	require.Equal(t, api.Following, s.fence().State)
	var done shownPromotion
	err = db.Update(ctx, func(tx *shoal.Tx) error {
		_, err := tx.Get([]byte("changed"))
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal([]byte(ctl(t, "promote", "--without-bucket", "-o", "json")), &done))
		return tx.Put([]byte("late"), []byte("1"))
	})
	require.ErrorIs(t, err, shoal.ErrTooOld, "its timestamp was that of all readers")
	require.Equal(t, []any{true, s.fence().Progress.Applied}, []any{done.Reverted, done.Moment})
	require.Equal(t, old, scanned(t))
	require.NoError(t, db.Put(ctx, []byte("a"), []byte("1")))
	require.NotContains(t, ctl(t, "gc"), "shoal-restore")
	require.Contains(t, ctl(t, "promote"), fmt.Sprint(done.Moment))
	fail(t, "was promoted", "restore", s.place, "--follow")
}

// The revert of a round reads only the round's keys, in all keyspaces. It includes the rows of TTLs.
func TestAPromotionRevertsOnlyTheRound(t *testing.T) {
	s := newSites(t, "keyspace create shop", "keyspace create off", "kv put a old --txn --keyspace shop --ttl 3h",
		"kv put a old --txn --keyspace off", "kv put --txn a old")
	const untouched = 30
	db := openDB(t, s.source)
	for i := range untouched {
		require.NoError(t, db.Put(t.Context(), fmt.Append(nil, "untouched/", i), []byte("old")))
	}
	want := scanned(t, "--txn", "--pd", s.source)
	_, stop := inBackground(t, "restore", s.place, "--follow")
	s.atSource("keyspace disable off")
	s.awaitStandby()
	stop()
	s.atSource("keyspace enable off", "keyspace create new", "kv put a new --txn --keyspace new",
		"kv put a new --txn --keyspace shop --ttl 9h", "kv del a --txn")
	eventually(t, "the store knows that the keyspace is enabled", func() bool {
		_, err := runWith("", "kv", "put", "a", "new", "--txn", "--keyspace", "off", "--pd", s.source)
		return err == nil
	})
	s.interruptRound()

	var rows uint64
	o := backup.PromoteOptions{Reports: backup.Reports{Step: func(string) {}, Progress: func(n, _ uint64) { rows += n }}}
	at := options{pd: s.standby, timeout: time.Minute}
	require.NoError(t, at.withCluster(t.Context(), func(c *backup.Cluster) error {
		_, err := backup.Promote(t.Context(), c, o)
		return err
	}))
	require.Positive(t, rows)
	require.Less(t, rows, uint64(untouched))
	require.Equal(t, want, scanned(t, "--txn"))
	require.Regexp(t, "^(2h|3h)", ctl(t, "kv", "ttl", "a", "--txn", "--keyspace", "shop"))
	eventually(t, "the round's keyspace is deleted", func() bool {
		return !strings.Contains(ctl(t, "keyspace", "list"), "new")
	})
	ctl(t, "keyspace", "enable", "off")
	eventually(t, "the disabled keyspace has its old value", func() bool {
		out, _ := runWith("", "kv", "get", "a", "--txn", "--keyspace", "off")
		return out == "old\n"
	})
}

// Keyspaces follow with their restrictions, their deletion, and the reuse of a name within one round.
func TestStandbyFollowsKeyspaces(t *testing.T) {
	s := newSites(t, "keyspace create gone", "keyspace create reused", "kv put a 1 --txn --keyspace reused",
		"kv put raw 1 --txn=false --keyspace reused", "kv put --txn outside 1")
	fail(t, "--without-raw-keys", "restore", s.place, "--follow")
	require.Empty(t, s.fence().State)
	follower := []string{"restore", s.place, "--follow", "--without-raw-keys"}
	_, stop := inBackground(t, follower...)
	s.atSource("keyspace create new", "keyspace limit new --requests 1", "kv put a 2 --txn --keyspace new", "keyspace disable new")
	s.awaitStandby()
	require.Empty(t, scanned(t, "--keyspace", "reused"))
	added, err := apiOf(t, s.standby).Keyspace(t.Context(), "new")
	require.NoError(t, err)
	require.Equal(t, []any{api.KeyspaceDisabled, uint64(1)}, []any{added.State, added.Limits.Requests})

	stop()
	// The last deletion waits for the store, which then also knows that the keyspace "new" is enabled.
	s.atSource("keyspace enable new", "keyspace disable gone", "keyspace delete gone --confirm gone --no-wait",
		"keyspace disable reused", "keyspace delete reused --confirm reused", "keyspace create reused",
		"kv put b 4 --txn --keyspace reused", "kv put b 3 --txn --keyspace new")
	s.awaitLog()
	inBackground(t, follower...)
	s.awaitStandby()
	eventually(t, "the keyspaces are like the source's", func() bool {
		_, err := runWith("", "kv", "get", "b", "--txn", "--keyspace", "new")
		return err == nil && !strings.Contains(ctl(t, "keyspace", "list"), "gone")
	})
	require.Equal(t, map[string]string{"b": "4"}, scanned(t, "--keyspace", "reused", "--txn"))
	s.requireEqual("--keyspace", "new")
	s.requireEqual()
}

// At a gap the standby stays, and catches up from the next full backup. It passes to a later log without one.
func TestStandbyCatchesUpAfterAGap(t *testing.T) {
	s := newSites(t, "kv put --txn a 1", "kv put b 1")
	said, _ := inBackground(t, "restore", s.place, "--follow")
	s.awaitStandby()
	source := openBank(t, s.source)
	_, err := source.client.DeleteRange(t.Context(), []byte("a"), []byte("b"), 1)
	require.NoError(t, err)
	s.atSource("kv put c 1")
	eventually(t, "the health names the gap", func() bool { return strings.Contains(ctl(t, "health"), "the deletion of a range") })
	require.Equal(t, map[string]string{"a": "1", "b": "1"}, scanned(t))

	s.newGeneration()
	s.awaitStandby()
	s.requireEqual()
	stopOld := s.stopLog
	s.newGeneration()
	s.awaitStandby()
	stopOld()
	s.atSource("kv put d 1")
	s.awaitStandby()
	s.requireEqual()
	require.Equal(t, 1, strings.Count(said.String(), "comparing all keys"))
	require.Empty(t, s.fence().Progress.Error)
}

// A planned switch loses nothing, also without a follower. Keys expire only after it, and not those that a
// plain put has made permanent.
func TestPlannedSwitch(t *testing.T) {
	s := newSites(t, "kv put --txn permanent 1 --ttl 3h", "kv put lasting 1 --ttl 3h")
	fail(t, "of this very cluster", "restore", s.place, "--follow", "--pd", s.source)
	fail(t, "no complete backup", "restore", filepath.Join(s.place, "typo"), "--follow")
	fail(t, "no standby", "promote")
	ctl(t, "kv", "put", "--txn", "own", "1")
	fail(t, "not empty", "restore", s.place, "--follow")
	ctl(t, "kv", "del", "own")
	_, stop := inBackground(t, "restore", s.place, "--follow")
	fail(t, "--confirm", "fence", "--pd", s.source)
	s.atSource("kv put early 1 --ttl 2s", "fence --confirm")
	expired := time.Now().Add(4 * time.Second)
	eventually(t, "a sweeper would have deleted the key", func() bool { return time.Now().After(expired) })
	eventually(t, "the standby keeps it like the fenced source", func() bool {
		return s.fence().Progress.Applied > 0 && maps.Equal(scanned(t, "--pd", s.source), scanned(t))
	})
	stop()

	s.atSource("fence --lift", "kv put permanent 1", "kv put brief 1 --ttl 3s")
	open, err := openBank(t, s.source).client.Begin()
	require.NoError(t, err)
	require.NoError(t, open.Set([]byte("open"), []byte("1")))
	s.atSource("config set leader-schedule-limit 77")
	var fenced shownFence
	require.NoError(t, json.Unmarshal([]byte(ctl(t, "fence", "--confirm", "--pd", s.source, "-o", "json")), &fenced))
	require.ErrorContains(t, open.Commit(t.Context()), "the cluster's fence rejects writes")
	eventually(t, "the health, which may be a second old, names the fence", func() bool {
		return strings.Contains(ctl(t, "health", "--pd", s.source), "the cluster is fenced")
	})
	want := scanned(t, "--pd", s.source)

	ctl(t, "promote", "--at-least", fmt.Sprint(fenced.Last))
	catalog, err := backup.OpenCatalog(t.Context(), placeOf(t, s.place), 0)
	require.NoError(t, err)
	saved, err := catalog.Settings(t.Context(), s.fence().Source.Cluster)
	require.NoError(t, err)
	require.EqualValues(t, 77, saved.Config["schedule.leader-schedule-limit"], "the last settings, with the grants, precede the fence")
	require.Regexp(t, "^(2h|3h)", ctl(t, "kv", "ttl", "lasting"))
	require.NotRegexp(t, "^(2h|3h)", ctl(t, "kv", "ttl", "permanent"))
	eventually(t, "the keys expire", func() bool { return len(scanned(t)) == 2 })
	require.Equal(t, want, scanned(t, "--pd", s.source), "nothing expires at the source")
	require.Equal(t, map[string]string{"permanent": "1", "lasting": "1"}, scanned(t))
}

// A damaged chunk hides later commits, so only the administrator may give them up. The source's consumer
// cannot continue, and its batches cannot be acknowledged.
func TestAPromotionLosesNothingSilently(t *testing.T) {
	s := newSites(t, "kv put --txn a 1")
	var batch shoal.Batch
	for b, err := range openDB(t, s.source).Watch(t.Context(), shoal.Prefix("outbox/"), 0, shoal.Named("billing")) {
		require.NoError(t, err)
		if batch = b; len(b.Changes) > 0 {
			break
		}
		s.atSource("kv put outbox/1 ann")
	}
	_, stop := inBackground(t, "restore", s.place, "--follow")
	s.awaitStandby()
	stop()
	for _, err := range openDB(t, s.standby).Watch(t.Context(), shoal.Prefix("outbox/"), 0, shoal.Named("early")) {
		require.ErrorContains(t, err, "a standby has no consumers")
		break
	}
	s.atSource("kv put hidden 1")
	s.awaitLog()
	s.stopLog()
	chunks, err := filepath.Glob(filepath.Join(s.generation, "changes", "*", "*"))
	require.NoError(t, err)
	require.NotEmpty(t, chunks)
	for _, chunk := range chunks {
		require.NoError(t, os.WriteFile(chunk, []byte("damaged"), 0o600))
	}

	fail(t, "--without-bucket", "promote")
	fail(t, "this is a standby of cluster", "kv", "put", "a", "2")
	var done shownPromotion
	require.NoError(t, json.Unmarshal([]byte(ctl(t, "promote", "--without-bucket", "-o", "json")), &done))
	require.Equal(t, []backup.InheritedConsumer{{Name: "billing"}}, done.Consumers)
	require.ErrorIs(t, openDB(t, s.standby).Ack(t.Context(), batch), shoal.ErrFenced)

	lost := func() []backup.InheritedConsumer {
		require.NoError(t, json.Unmarshal([]byte(ctl(t, "promote", "-o", "json")), &done))
		return done.Consumers
	}
	require.Equal(t, []backup.InheritedConsumer{{Name: "billing"}}, lost(), "a later run names it again")
	ctl(t, "consumer", "delete", "billing")
	for _, err := range openDB(t, s.standby).Watch(t.Context(), shoal.Prefix("outbox/"), 0, shoal.Named("billing")) {
		require.NoError(t, err)
		break
	}
	require.Empty(t, lost(), "the name has a new start")
}

// The follower has read commits that a copy of the bucket lacks. Only its unfinished round shows that.
func TestAPromotionNoticesALogThatEndsBeforeAnUnfinishedRound(t *testing.T) {
	s := newSites(t, "kv put --txn a 1")
	_, stop := inBackground(t, "restore", s.place, "--follow")
	s.awaitStandby()
	stop()
	s.atSource("kv put b 2")
	s.awaitLog()
	outdated := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(outdated, filepath.Base(s.generation)), os.DirFS(s.generation)))
	s.atSource("kv put c 3")
	s.interruptRound()

	for range 2 { // the first attempt must keep the evidence
		fail(t, "has already read", "promote", outdated)
	}
	ctl(t, "promote")
	s.requireEqual()
}

// The log of the standby's generation ends without a fault. Only the damaged next one has the last commit.
func TestAPromotionNoticesDamageInANewerGeneration(t *testing.T) {
	s := newSites(t, "kv put --txn a 1")
	_, stop := inBackground(t, "restore", s.place, "--follow")
	s.awaitStandby()
	stop()
	first := s.generation
	s.stopLog()
	s.newGeneration()
	s.atSource("kv put hidden 1")
	s.awaitLog()
	s.stopLog()
	require.NoError(t, os.WriteFile(filepath.Join(s.generation, backup.ManifestName), []byte("damaged"), 0o600))

	fail(t, "is only one generation", "promote", first)
	fail(t, "has had commits up to", "promote")
	ctl(t, "promote", "--without-bucket")
	require.Equal(t, map[string]string{"a": "1"}, scanned(t))
}

// An outdated copy of the bucket looks right until the promotion has taken the fence from the follower.
func TestTheFollowerContinuesAfterAFailedPromotion(t *testing.T) {
	s := newSites(t, "kv put --txn a 1")
	outdated := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(outdated, filepath.Base(s.generation)), os.DirFS(s.generation)))
	said, _ := inBackground(t, "restore", s.place, "--follow")
	s.awaitStandby()

	fail(t, "the standby is not promoted", "promote", outdated)
	s.atSource("kv put b 2")
	s.awaitStandby()
	eventually(t, "the follower's last line is no warning", func() bool {
		lines := strings.Split(strings.TrimSpace(said.String()), "\n")
		return !strings.Contains(lines[len(lines)-1], "warning")
	})
	require.Equal(t, api.Following, s.fence().State)
	ctl(t, "promote")
	s.requireEqual()
}
