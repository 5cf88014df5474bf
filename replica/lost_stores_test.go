package replica_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/boltstore"
	"github.com/shoal-kv/shoal/replica/filesnap"
)

// forgetful are stores that lose data without an error.
type forgetful struct{ *stores }

func (f forgetful) State(log uint64) (replica.LogState, error) {
	s, err := f.stores.State(log)
	switch {
	case f.has("unreachable"):
		return replica.LogState{}, errInjected
	case f.has("emptied log"), f.has("lost log") && log != 0:
		s = replica.LogState{}
	case f.has("lost state") && log != 0:
		s.State = nil
	}
	return s, err
}

func (f forgetful) Logs() ([]uint64, error) {
	logs, err := f.stores.Logs()
	if f.has("lost log") || f.has("lost state") {
		logs = slices.DeleteFunc(logs, func(log uint64) bool { return log != 0 })
	}
	return logs, err
}

func (f forgetful) Get(key []byte) ([]byte, error) {
	if f.has("emptied records") {
		return nil, nil
	}
	return f.stores.Get(key)
}

func (f forgetful) all(c *replica.Config) { c.Log, c.Stable, c.Snapshots, c.Data = f, f, f, f.data }

// withoutRoster makes the data like those of release 0.6.0.
func withoutRoster(t *testing.T, data *memdb.DB) {
	batch := data.NewBatch()
	batch.DeleteRange(engine.Local, []byte("\x02logs"), []byte("\x02logt"))
	require.NoError(t, batch.Commit(true))
	require.NoError(t, batch.Close())
}

// After a power failure, only the log has the commands of a young group.
func TestLostLogIsNoNewLog(t *testing.T) {
	for name, c := range map[string]struct {
		fault         string
		older, starts bool
	}{
		"the state": {fault: "lost state"}, "the whole log": {fault: "lost log"},
		"the state, in older data":                       {fault: "lost state", older: true},
		"the log, after the first start with older data": {fault: "lost log", older: true, starts: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, r := forgetful{newStores(t)}, newRig(t)
				b := r.start("b:1")
				m := r.foundOn(s.all, b)
				r.apply(m, "a")
				crashed := s.data.Crash(func(int) int { return 0 })
				require.NoError(t, m.Close())
				require.NoError(t, b.Close())
				if s.data = crashed; c.older {
					withoutRoster(t, s.data)
				}
				if c.starts {
					require.NoError(t, r.startOn("a:1", s.all).Close())
				}
				s.fault.Store(c.fault)
				_, err := r.tryOn("a:1", s.all)
				require.ErrorContains(t, err, "Config.Log has lost")
			})
		})
	}
}

func TestDeletedGroupIsNoLostLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newStores(t), newRig(t)
		m := r.foundOn(s.all)
		r.apply(m, "a")
		require.NoError(t, m.Delete(r.ctx))
		require.NoError(t, m.Close())
		r.apply(r.foundOn(s.all), "b")
	})
}

func TestEmptiedStoreStopsItsIdleHost(t *testing.T) {
	for fault, cause := range map[string]string{
		"emptied log": "Config.Log has lost", "emptied records": "Config.Stable has lost",
		"lost snapshot": "Config.Snapshots has lost", "unreachable": "",
	} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, r := forgetful{newStores(t)}, newRig(t)
				r.config.SnapshotBytes = 1
				m := r.foundOn(s.all)
				r.snapshot(m, "a")
				time.Sleep(15 * time.Second)
				require.NoError(t, m.Err())
				s.fault.Store(fault)
				time.Sleep(11 * time.Second)
				if cause == "" {
					require.NoError(t, m.Err())
				} else {
					require.ErrorContains(t, m.Err(), cause)
				}
			})
		})
	}
}

func TestDeletedStoreStopsItsIdleHost(t *testing.T) {
	for _, name := range []string{"raft.db", "snapshots", "snapshots/host-*"} {
		t.Run(strings.TrimSuffix(name, "-*"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir, r := t.TempDir(), newRig(t)
				log, err := boltstore.Open(filepath.Join(dir, "raft.db"))
				require.NoError(t, err)
				defer log.Close()
				snapshots, err := filesnap.Open(filepath.Join(dir, "snapshots"))
				require.NoError(t, err)
				m := r.foundOn(func(c *replica.Config) { c.Log, c.Stable, c.Snapshots = log, log, snapshots })
				defer m.Close()
				r.apply(m, "a")
				paths, err := filepath.Glob(filepath.Join(dir, name))
				require.NoError(t, err)
				require.NoError(t, os.RemoveAll(paths[0]))
				time.Sleep(11 * time.Second)
				require.ErrorContains(t, m.Err(), "this host has failed")
			})
		})
	}
}
