package replica_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/boltstore"
	"github.com/shoal-kv/shoal/replica/filesnap"
)

// stores are a host's stores, into which a test can inject one fault at a time.
type stores struct {
	*boltstore.Store
	files *filesnap.Store
	data  *memdb.DB
	fault atomic.Value
}

var errInjected = errors.New("an injected fault")

func newStores(t *testing.T) *stores {
	dir := t.TempDir()
	bolt, err := boltstore.Open(filepath.Join(dir, "raft.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, bolt.Close()) })
	files, err := filesnap.Open(dir)
	require.NoError(t, err)
	return &stores{Store: bolt, files: files, data: memdb.New()}
}

func (s *stores) has(fault string) bool { return s.fault.Load() == fault }

// all puts all four stores into a Config.
func (s *stores) all(c *replica.Config) { c.Log, c.Stable, c.Snapshots, c.Data = s, s, s, s.data }

func (s *stores) Write(updates []replica.LogUpdate, sync bool) error {
	if s.has("write") {
		return errInjected
	}
	return s.Store.Write(updates, sync)
}

func (s *stores) Entries(log, lo, hi, maxBytes uint64) ([]replica.LogEntry, error) {
	entries, err := s.Store.Entries(log, lo, hi, maxBytes)
	switch {
	case len(entries) == 0:
	case s.has("damaged entry"):
		entries[0].Data[len(entries[0].Data)/2]++
	case s.has("other entry"):
		return s.Store.Entries(log, lo+1, hi+1, maxBytes)
	case s.has("lost entry"):
		return nil, nil
	}
	return entries, err
}

func (s *stores) State(log uint64) (replica.LogState, error) {
	state, err := s.Store.State(log)
	if s.has("damaged state") && log != 0 {
		state.State[2]++
	}
	return state, err
}

func (s *stores) Get(key []byte) ([]byte, error) {
	value, err := s.Store.Get(key)
	if s.has("damaged record") && value != nil {
		value[0]++
	}
	return value, err
}

func (s *stores) Set(key, value []byte) error {
	if s.has("set") {
		return errInjected
	}
	return s.Store.Set(key, value)
}

func (s *stores) Delete(name string) error { return s.files.Delete(name) }

func (s *stores) List() ([]string, error) {
	names, err := s.files.List()
	if s.has("lost snapshot") {
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "host-") })
	}
	return names, err
}

func (s *stores) Open(name string) (io.ReadCloser, error) {
	r, err := s.files.Open(name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	switch {
	case s.has("damaged snapshot"):
		b[len(b)/2]++
	case s.has("short snapshot"):
		b = nil
	}
	return io.NopCloser(bytes.NewReader(b)), err
}

func (s *stores) Create(name string) (replica.SnapshotWriter, error) {
	w, err := s.files.Create(name)
	return faultyWriter{w, s}, err
}

type faultyWriter struct {
	replica.SnapshotWriter
	s *stores
}

func (w faultyWriter) Write(p []byte) (int, error) {
	if w.s.has("snapshot write") {
		return 0, errInjected
	}
	return w.SnapshotWriter.Write(p)
}

func (w faultyWriter) Commit() error {
	if w.s.has("commit") {
		return errors.Join(errInjected, w.Abort())
	}
	return w.SnapshotWriter.Commit()
}

// snapshots returns the number of snapshots of state machines.
func (s *stores) snapshots(t *testing.T) int {
	names, err := s.files.List()
	require.NoError(t, err)
	return len(names) - 1 // the mark of the host
}

// tryOn starts a host whose Config change has changed.
func (r *rig) tryOn(addr string, change func(*replica.Config)) (member, error) {
	m, c := new(hooked), r.config
	m.StateMachine = replica.JSON(&m.list)
	c.Addr, c.Dir, c.New = addr, filepath.Join(c.Dir, addr[:1]), func(uint64) replica.StateMachine { return m }
	change(&c)
	h, err := replica.StartInBubble(c)
	if err != nil {
		return member{}, err
	}
	r.t.Cleanup(func() { _ = h.Close() })
	return member{h.Group(1), m, addr}, nil
}

func (r *rig) startOn(addr string, change func(*replica.Config)) member {
	m, err := r.tryOn(addr, change)
	require.NoError(r.t, err)
	return m
}

// foundOn starts the host a:1, and creates a group of it and the others.
func (r *rig) foundOn(change func(*replica.Config), others ...member) member {
	m, addrs := r.startOn("a:1", change), []string{"a:1"}
	for _, o := range others {
		addrs = append(addrs, o.addr)
	}
	_, err := m.Host().CreateOrFound(r.ctx, 1, addrs)
	require.NoError(r.t, err)
	return m
}

// snapshot applies a command, and waits until a snapshot has replaced it. One must be due.
func (r *rig) snapshot(m member, command string) {
	result, err := m.Group.Apply(r.ctx, []byte(command))
	require.NoError(r.t, err)
	r.until("a snapshot has the command", func() bool { return m.Status().Snapshot >= result.Index })
}

// A snapshot of several parts travels from each kind of host to the next, and survives their restarts.
func TestHostsWithDifferentStoresMix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, c, d := newStores(t), newStores(t), newStores(t)
		r := newRig(t)
		r.config.InMemory, r.config.SnapshotBytes = false, 1000
		kinds := []func(*replica.Config){
			a.all,
			func(*replica.Config) {},
			func(cfg *replica.Config) { cfg.Snapshots, cfg.Stable = c, c },
			func(cfg *replica.Config) { cfg.Snapshots, cfg.Log = d, d },
		}
		large := strings.Repeat("0123456789", 70_000)
		all := []member{r.foundOn(kinds[0])}
		r.snapshot(all[0], large)
		for i, addr := range []string{"b:1", "c:1", "d:1"} {
			r.lead(all[i])
			all = append(all, r.startOn(addr, kinds[i+1]))
			r.change(all[i], replica.Member{Addr: addr})
			r.expect(all[i+1], large)
		}
		require.Less(t, all[2].Host().Stored(t), len(large)/2, "the snapshot is not in the engine")
		r.apply(all[3], "later")
		for _, m := range all {
			require.NoError(t, m.Close())
		}
		require.NoDirExists(t, filepath.Join(r.config.Dir, "a", "data"))
		require.NoDirExists(t, filepath.Join(r.config.Dir, "a", "raft-log"))
		for i, m := range all {
			all[i] = r.startOn(m.addr, kinds[i])
		}
		for _, m := range all {
			r.expect(m, large, "later")
		}
	})
}

func TestStoresForgetWhatIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStores(t)
		r := newRig(t)
		r.config.SnapshotBytes, r.config.KeepBytes = 1, 4096
		m := r.foundOn(s.all)
		for i := range 5 {
			r.snapshot(m, strings.Repeat("x", 100<<i))
		}
		r.until("one snapshot remains", func() bool { return s.snapshots(t) == 1 })
		logs, err := s.Logs()
		require.NoError(t, err)
		r.until("the log is compacted", func() bool {
			r.apply(m, "x")
			time.Sleep(200 * time.Millisecond)
			state, err := s.State(slices.Max(logs))
			return err == nil && state.First > 20
		})
		require.NoError(t, m.Delete(r.ctx))
		r.until("no snapshot remains", func() bool { return s.snapshots(t) == 0 })
	})
}

// The host with the fault leads, and is not closed: the others must elect a leader without its help.
func TestFailedWriteStopsOnlyItsHost(t *testing.T) {
	for fault, cause := range map[string]string{
		"write":          "Config.Log has failed a write",
		"snapshot write": "Config.Snapshots has failed a write",
		"commit":         "Config.Snapshots has failed to commit",
	} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStores(t)
				r := newRig(t)
				r.config.SnapshotBytes = 1000
				b, c := r.start("b:1"), r.start("c:1")
				a := r.foundOn(s.all, b, c)
				r.lead(a)
				r.apply(a, "before")
				client, err := a.RegisterClient(r.ctx)
				require.NoError(t, err)
				s.fault.Store(fault)
				during := strings.Repeat("x", 1000)
				_, _ = a.Group.Apply(r.ctx, []byte(during), replica.Once(client, 1))
				<-a.Done()
				require.ErrorIs(t, a.Err(), errInjected)
				require.ErrorContains(t, a.Err(), cause)
				_, err = b.Group.Apply(r.ctx, []byte(during), replica.Once(client, 1))
				require.NoError(t, err)
				r.expect(c, "before", during)

				require.NoError(t, a.Close())
				s.fault.Store("")
				r.expect(r.startOn("a:1", s.all), "before", during)
			})
		})
	}
}

func TestDamagedStoreStopsItsHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStores(t)
		r := newRig(t)
		r.config.SnapshotBytes = 1
		m := r.foundOn(s.all)
		r.snapshot(m, "a")
		require.NoError(t, m.Close())
		for fault, cause := range map[string]string{
			"damaged entry":    "Config.Log has returned damaged bytes: entry",
			"other entry":      "Config.Log has",
			"lost entry":       "Config.Log has lost entry",
			"damaged state":    "Config.Log has returned damaged bytes: the state",
			"damaged record":   "Config.Stable has returned damaged bytes",
			"set":              "Config.Stable has failed a write",
			"lost snapshot":    "Config.Snapshots has lost the snapshot",
			"damaged snapshot": "Config.Snapshots has returned damaged bytes",
			"short snapshot":   "Config.Snapshots cannot read part 0",
		} {
			s.fault.Store(fault)
			m, err := r.tryOn("a:1", s.all)
			if err == nil {
				r.until(fault, func() bool { return strings.Contains(fmt.Sprint(m.Err()), "this host has failed") })
				err = m.Err()
				require.NoError(t, m.Close())
			}
			require.ErrorContains(t, err, cause, fault)
		}
		s.fault.Store("")
		r.expect(r.startOn("a:1", s.all), "a")
	})
}

// A leader does not pass a damaged snapshot on.
func TestDamagedSnapshotIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStores(t)
		r := newRig(t)
		r.config.SnapshotBytes = 1
		b, c, d := r.start("b:1"), r.start("c:1"), r.start("d:1")
		a := r.foundOn(s.all, b, c)
		r.lead(a)
		r.snapshot(a, "a")
		s.fault.Store("damaged snapshot")
		r.change(b, replica.Member{Addr: "d:1", Role: replica.Learner})
		<-a.Done()
		require.ErrorContains(t, a.Err(), "damaged bytes")
		r.expect(d, "a")
	})
}

func TestWrongStoresAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, other, empty := newStores(t), newStores(t), newStores(t)
		r := newRig(t)
		m := r.foundOn(own.all)
		r.apply(m, "a")
		require.NoError(t, m.Close())
		require.NoError(t, r.startOn("b:1", other.all).Close())
		for _, c := range []struct {
			change func(*replica.Config)
			want   string
		}{
			{func(c *replica.Config) { c.Log = empty }, "Config.Log is empty"},
			{func(c *replica.Config) { c.Stable = empty }, "Config.Stable is empty"},
			{func(c *replica.Config) { c.Log, c.Stable = empty, empty }, "Config.Stable is empty"},
			{func(c *replica.Config) { c.Snapshots = empty }, "Config.Snapshots is empty"},
			{func(c *replica.Config) { c.Data = empty.data }, "Config.Data is empty"},
			{func(c *replica.Config) { c.Log, c.Data = empty, empty.data }, "Config.Data is empty"},
			{func(c *replica.Config) { c.Log = other }, "Config.Log belongs to another host"},
			{func(c *replica.Config) { c.Snapshots = other }, "Config.Snapshots belongs to another host"},
			{func(c *replica.Config) { c.Stable = other }, "belong to different hosts"},
			{func(c *replica.Config) { c.Data = other.data }, "belong to different hosts"},
			{func(c *replica.Config) { c.Stable, c.Data = empty, empty.data }, "Config.Log belongs to another host"},
			{func(c *replica.Config) { c.Snapshots = nil }, "and now with [Log, Stable, Data]"},
			{func(c *replica.Config) { c.Log, c.Stable = nil, nil }, "and now with [Snapshots, Data]"},
		} {
			_, err := r.tryOn("a:1", func(cfg *replica.Config) {
				own.all(cfg)
				c.change(cfg)
			})
			require.ErrorContains(t, err, c.want)
		}
		r.expect(r.startOn("a:1", own.all), "a")
		r.startOn("c:1", empty.all) // no refused start has marked them
	})
}

func TestOwnFoldersBesideStoresAreChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStores(t)
		r := newRig(t)
		r.config.InMemory = false
		require.NoError(t, r.start("b:1").Close())
		_, err := r.tryOn("b:1", func(c *replica.Config) { c.Log, c.Stable = s, s })
		require.ErrorContains(t, err, "first started with the stores []")

		stable := func(c *replica.Config) { c.Stable = s }
		require.NoError(t, r.foundOn(stable).Close())
		require.NoError(t, os.RemoveAll(filepath.Join(r.config.Dir, "a", "raft-log")))
		_, err = r.tryOn("a:1", stable)
		require.ErrorContains(t, err, "the raft log is empty")
	})
}

func TestInterruptedFirstStartCanBeRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStores(t)
		r := newRig(t)
		for _, fault := range []string{"set", "commit"} {
			s.fault.Store(fault)
			_, err := r.tryOn("a:1", s.all)
			require.ErrorIs(t, err, errInjected)
		}
		s.fault.Store("")
		r.apply(r.foundOn(s.all), "a")
	})
}
