package replica_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// patientRig has the default HangTimeout, and an hour of virtual time.
func patientRig(t *testing.T) *rig {
	r := newRig(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	t.Cleanup(cancel)
	r.ctx, r.config.HangTimeout = ctx, 0
	return r
}

// batched is a BatchMachine.
type batched struct{ replica.StateMachine }

func (b batched) ApplyBatch(entries []replica.Entry) (results [][]byte) {
	for _, e := range entries {
		results = append(results, b.Apply(e))
	}
	return results
}

func (r *rig) foundBatched() []member {
	batch := func(c *replica.Config) {
		plain := c.New
		c.New = func(group uint64) replica.StateMachine { return batched{plain(group)} }
	}
	b, c := r.startOn("b:1", batch), r.startOn("c:1", batch)
	a := r.foundOn(batch, b, c)
	r.lead(a)
	r.apply(a, "first")
	return []member{a, b, c}
}

// burst passes n commands to Go, and returns a function that waits for the number of failures.
func (r *rig) burst(m member, n int) (failures func() int) {
	var calls sync.WaitGroup
	var failed atomic.Int32
	calls.Add(n)
	for range n {
		m.Go(r.ctx, []byte("x"), func(_ replica.Result, err error) {
			defer calls.Done()
			if err != nil {
				failed.Add(1)
			}
		})
	}
	return func() int { calls.Wait(); return int(failed.Load()) }
}

func (m *hooked) delay(name string, d time.Duration) {
	m.on(func(call string) error {
		if call == name {
			time.Sleep(d)
		}
		return nil
	})
}

func TestLongBatchIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := patientRig(t)
		all := r.foundBatched()
		term := all[0].Status().Term
		// The burst gathers behind a slow command, so that each member applies it as one batch. A member that cut
		// it differently could get ahead of the leader, and would rightly take over.
		for _, m := range all {
			m.delay("x", 2*time.Second)
		}
		slow := r.burst(all[0], 1)
		time.Sleep(time.Second)
		for _, m := range all {
			m.delay("x", 100*time.Millisecond)
		}
		long := r.burst(all[0], 100)
		time.Sleep(7 * time.Second)
		waiting := r.burst(all[0], 10)
		require.Zero(t, slow()+long()+waiting())
		require.Equal(t, term, all[0].Status().Term)
	})
}

func TestHangingBatchEndsTheLeadershipAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := patientRig(t)
		all := r.foundBatched()
		_, release := all[0].block("x")
		defer release()
		failures := r.burst(all[0], 10)
		time.Sleep(6 * time.Second)
		require.NotEqual(t, "a:1", all[1].Status().Leader.Addr)
		r.apply(all[1], "next")
		require.Equal(t, 10, failures())
	})
}

func TestSlowRestoreSucceeds(t *testing.T) {
	for name, c := range map[string]struct {
		hosts, on int
		load      bool
	}{"alone": {1, 0, true}, "leader": {3, 0, false}, "leader under load": {3, 0, true}, "follower": {3, 1, true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := patientRig(t)
				all := r.found([]string{"a:1", "b:1", "c:1"}[:c.hosts]...)
				r.lead(all[0])
				for i, m := range all {
					m.delay("Restore", time.Duration(20-5*i)*time.Second)
				}
				var load sync.WaitGroup
				if c.load {
					load.Go(func() {
						time.Sleep(time.Second)
						_, err := all[0].Group.Apply(r.ctx, []byte("during the trial"))
						assert.NoError(t, err)
					})
				}
				assert.NoError(t, all[c.on].Group.Restore(r.ctx, strings.NewReader(backup+strings.Repeat(" ", 1<<20))))
				load.Wait()
				for _, m := range all {
					r.expect(m, "saved")
				}
			})
		})
	}
}

func TestHangingTrialEndsTheLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := patientRig(t)
		all := r.found("a:1", "b:1")
		r.lead(all[0])
		entered, release := all[0].block("Restore")
		defer release()
		ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
		defer cancel()
		go func() { <-entered; _, _ = all[1].Group.Apply(ctx, []byte("x")) }()
		err := all[0].Group.Restore(ctx, strings.NewReader(backup))
		require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
		require.Equal(t, "b:1", all[1].Status().Leader.Addr)
	})
}

// distant is a SnapshotStore whose commits take far longer than a sender waits.
type distant struct {
	replica.SnapshotStore
	commits atomic.Int32
}

func (d *distant) Create(name string) (replica.SnapshotWriter, error) {
	w, err := d.SnapshotStore.Create(name)
	if strings.HasPrefix(name, "host-") {
		return w, err
	}
	return distantWriter{w, d}, err
}

type distantWriter struct {
	replica.SnapshotWriter
	d *distant
}

func (w distantWriter) Commit() error {
	w.d.commits.Add(1)
	time.Sleep(105 * time.Second) // it ends between two attempts of the sender
	return w.SnapshotWriter.Commit()
}

func TestSlowSnapshotStoreDelaysOnlyItsGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newStores(t), patientRig(t)
		a := r.foundOn(func(c *replica.Config) { c.SnapshotBytes = 1000 })
		large, store := strings.Repeat("x", 1000), &distant{SnapshotStore: s}
		r.snapshot(a, large)
		var first *hooked
		b := r.startOn("b:1", func(c *replica.Config) {
			first, c.Snapshots = c.New(1).(*hooked), store
			c.New = func(group uint64) replica.StateMachine {
				if group == 1 {
					return first
				}
				return replica.JSON(new(list))
			}
		})
		other, err := b.Host().Create(r.ctx, 2, []string{"b:1"})
		require.NoError(t, err)
		go func() { _, _ = a.Change(r.ctx, 0, replica.Member{Addr: "b:1", Role: replica.Learner}) }()
		r.until("the store has the snapshot", func() bool { return store.commits.Load() > 0 })
		want := []string{large}
		for i := range 7 {
			began := time.Now()
			_, err := other.Apply(r.ctx, nil)
			require.NoError(t, err)
			require.Less(t, time.Since(began), time.Second)
			want = append(want, fmt.Sprint(i))
			r.apply(a, want[i+1])
			time.Sleep(20 * time.Second)
		}
		r.expect(b, want...)
		require.EqualValues(t, 1, store.commits.Load(), "the repeated transfers are not stored")
		require.Equal(t, 1, s.snapshots(t))
	})
}

// partlyHung is a SnapshotStore in which one method hangs for the first groups that call it.
type partlyHung struct {
	replica.SnapshotStore
	ctx    context.Context
	method string
	groups int

	mu   sync.Mutex
	hung map[string]int // the calls of each group
}

func (p *partlyHung) in(method, name string) {
	if method != p.method || strings.HasPrefix(name, "host-") {
		return
	}
	group := strings.Split(name, "-")[1]
	p.mu.Lock()
	hangs := p.hung[group] > 0 || len(p.hung) < p.groups
	if hangs {
		p.hung[group]++
	}
	p.mu.Unlock()
	if hangs {
		<-p.ctx.Done()
	}
}

func (p *partlyHung) calls() []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.hung))
}

func (p *partlyHung) Open(name string) (io.ReadCloser, error) {
	p.in("Open", name)
	return p.SnapshotStore.Open(name)
}

func (p *partlyHung) Create(name string) (replica.SnapshotWriter, error) {
	p.in("Create", name)
	return p.SnapshotStore.Create(name)
}

// A host sends four snapshots at a time, and receives eight.
func TestHungTransfersLetOthersPass(t *testing.T) {
	for name, c := range map[string]struct {
		method, host string
		groups       uint64
	}{
		"four senders": {"Open", "a:1", 4}, "one receiver, again and again": {"Create", "b:1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := patientRig(t)
				r.config.SnapshotBytes, r.config.ElectionTimeout = 1, 10*time.Second
				ctx, release := context.WithCancel(r.ctx)
				defer release()
				store := &partlyHung{
					SnapshotStore: newStores(t), ctx: ctx, method: c.method, groups: int(c.groups), hung: map[string]int{},
				}
				configure := func(config *replica.Config) {
					config.New = func(uint64) replica.StateMachine { return replica.JSON(new(list)) }
					config.InMemory = config.Addr == "a:1"
					if config.Addr == c.host {
						config.Snapshots = store
					}
				}
				a, b := r.startOn("a:1", configure).Host(), r.startOn("b:1", configure).Host()
				grow := func(group uint64) {
					g, err := a.Create(r.ctx, group, []string{"a:1"})
					require.NoError(t, err)
					_, err = g.Apply(r.ctx, []byte("x"))
					require.NoError(t, err)
					r.until("a snapshot", func() bool { return g.Status().Snapshot > 0 })
					go func() { _, _ = g.Change(r.ctx, 0, replica.Member{Addr: "b:1", Role: replica.Learner}) }()
				}
				for group := range c.groups {
					grow(1 + group)
				}
				for range 12 { // each command makes the next transfer a new file
					_, err := a.Group(1).Apply(r.ctx, []byte("x"))
					require.NoError(t, err)
					time.Sleep(30 * time.Second)
				}
				files, err := filepath.Glob(filepath.Join(r.config.Dir, "b", "snap", "*"))
				require.NoError(t, err)
				require.LessOrEqual(t, len(files), 3, "received files do not pile up")
				require.Equal(t, slices.Repeat([]int{1}, int(c.groups)), store.calls(), "hung calls do not pile up")

				grow(100)
				time.Sleep(15 * time.Second)
				require.EqualValues(t, 1, b.Group(100).Status().Applied, "the healthy group")
				release()
				time.Sleep(time.Minute)
				for group := range c.groups {
					require.Equal(t, a.Group(1+group).Status().Applied, b.Group(1+group).Status().Applied)
				}
			})
		})
	}
}

// hangingStores are stores of which one method waits for the end of a context.
type hangingStores struct {
	*stores
	ctx     context.Context
	entered atomic.Bool
}

func (h *hangingStores) in(method string) {
	if h.has(method + " hangs") {
		h.entered.Store(true)
		<-h.ctx.Done()
	}
}

func (h *hangingStores) Write(updates []replica.LogUpdate, sync bool) error {
	h.in("Write")
	return h.stores.Write(updates, sync)
}

func (h *hangingStores) Create(name string) (replica.SnapshotWriter, error) {
	h.in("Create")
	return h.stores.Create(name)
}

func (h *hangingStores) Open(name string) (io.ReadCloser, error) {
	h.in("Open")
	return h.stores.Open(name)
}

func (h *hangingStores) Delete(name string) error { h.in("Delete"); return h.stores.Delete(name) }

func TestCloseDoesNotWaitForAStore(t *testing.T) {
	for _, method := range []string{"Write", "Create", "Open", "Delete"} {
		t.Run(method, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := patientRig(t)
				ctx, release := context.WithTimeout(r.ctx, 2*time.Minute)
				defer release()
				s := &hangingStores{stores: newStores(t), ctx: ctx}
				r.config.SnapshotBytes = 1
				m := r.foundOn(func(c *replica.Config) { c.Log, c.Snapshots = s, s })
				r.snapshot(m, "first")
				s.fault.Store(method + " hangs")
				_, _ = m.Group.Apply(r.soon(), []byte(strings.Repeat("x", 100)))
				if method == "Open" { // only a transfer reads the snapshot
					r.start("b:1")
					go func() { _, _ = m.Change(r.ctx, 0, replica.Member{Addr: "b:1"}) }()
				}
				r.until("the store hangs", s.entered.Load)
				began := time.Now()
				require.ErrorContains(t, m.Close(), "Config")
				require.Less(t, time.Since(began), 20*time.Second)
				release()
				require.NoError(t, m.Close())
			})
		})
	}
}

// The supervisor answers the commands of a group that hangs. It must still notice the hang of another one.
func TestHangingCallbackDelaysOnlyItsGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := patientRig(t)
		second := &hooked{StateMachine: replica.JSON(new(list))}
		m := r.foundOn(func(c *replica.Config) {
			machines := map[uint64]replica.StateMachine{1: c.New(1), 2: second}
			c.New = func(group uint64) replica.StateMachine { return machines[group] }
		})
		other, err := m.Host().Create(r.ctx, 2, []string{"a:1"})
		require.NoError(t, err)
		r.apply(m, "first")
		_, release := m.block("x")
		defer release()
		_, releaseSecond := second.block("x")
		defer releaseSecond()
		ctx, cancel := context.WithTimeout(r.ctx, time.Minute)
		defer cancel()
		m.Go(r.ctx, []byte("x"), func(replica.Result, error) { <-ctx.Done() })
		time.Sleep(10 * time.Second)
		_, err = other.Apply(ctx, []byte("x"))
		require.ErrorContains(t, err, "makes no progress")
	})
}
