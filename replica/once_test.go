package replica_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// A command that a client sends again returns its first result, on every host and after a restart.
func TestOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		hosts := openAll(t, dir, addrs, addrs)
		client, err := hosts[0].RegisterClient(ctx)
		require.NoError(t, err)
		send := func(h host, seq uint64, command string, repeated bool) {
			r, err := h.Apply(ctx, []byte(command), replica.Once(client, seq))
			require.NoError(t, err)
			require.Equal(t, repeated, r.Repeated)
			require.Equal(t, strconv.FormatUint(seq, 10), string(r.Data))
			require.Equal(t, seq, r.Index)
		}
		send(hosts[0], 1, "a", false)
		send(hosts[0], 1, "a", true)
		send(hosts[1], 1, "a", true)
		send(hosts[1], 2, "b", false)
		for _, h := range hosts {
			require.NoError(t, h.Close())
		}
		hosts = openAll(t, dir, addrs, addrs)
		send(hosts[0], 2, "b", true)
		send(hosts[1], 3, "c", false)
		for _, c := range []replica.Option{replica.Once(client, 1), replica.Once(client+1, 1)} {
			_, err = hosts[0].Apply(ctx, []byte("late"), c)
			require.ErrorIs(t, err, replica.ErrClientExpired)
			require.Equal(t, replica.Undetermined, replica.OutcomeOf(err))
		}
		_, err = hosts[0].Apply(ctx, []byte("zero"), replica.Once(client, 0))
		require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
		for _, h := range hosts {
			_, err := h.Read(ctx, replica.Linearizable, func() { require.Equal(t, []string{"a", "b", "c"}, h.list.All) })
			require.NoError(t, err)
		}
		for _, h := range hosts {
			require.NoError(t, h.Close())
		}
	})
}

// batches is a list that receives many commands in one call.
type batches struct {
	replica.StateMachine
	list    *list
	largest int
}

func (b *batches) ApplyBatch(entries []replica.Entry) (results [][]byte) {
	b.largest = max(b.largest, len(entries))
	for _, e := range entries {
		results = append(results, b.list.Apply(e))
	}
	return results
}

// Commands of Go are applied in their order, and each ends once. Those that are ready together reach a
// BatchMachine in one call.
func TestGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		l := new(list)
		m := &batches{StateMachine: replica.JSON(l), list: l}
		addrs := addresses(t, 1)
		g, err := replica.OpenInBubble(t.TempDir(), addrs[0], addrs, m)
		require.NoError(t, err)
		_, err = g.Apply(ctx, []byte("0"))
		require.NoError(t, err)
		const n = 1000
		var ended atomic.Int64
		failed := make(chan error, n)
		for i := 1; i < n; i++ {
			g.Go(ctx, []byte(strconv.Itoa(i)), func(r replica.Result, err error) {
				if err == nil && string(r.Data) != strconv.Itoa(i+1) {
					err = fmt.Errorf("command %d has the result %s", i, r.Data)
				}
				if ended.Add(1); err != nil {
					failed <- err
				}
			})
		}
		_, err = g.Apply(ctx, []byte("last"))
		require.NoError(t, err)
		require.EqualValues(t, n-1, ended.Load())
		require.Empty(t, failed)
		_, err = g.Read(ctx, replica.Linearizable, func() {
			require.Greater(t, m.largest, 1)
			for i := range n {
				require.Equal(t, strconv.Itoa(i), l.All[i])
			}
		})
		require.NoError(t, err)
		chained := make(chan error)
		var chain func(left int)
		chain = func(left int) {
			g.Go(ctx, nil, func(_ replica.Result, err error) {
				if left == 0 || err != nil {
					go func() { chained <- err }()
					return
				}
				chain(left - 1)
			})
		}
		chain(100)
		require.NoError(t, <-chained)
		over, end := context.WithCancel(ctx)
		end()
		g.Go(over, nil, func(_ replica.Result, err error) { failed <- err })
		require.Equal(t, replica.Rejected, replica.OutcomeOf(<-failed))
		require.NoError(t, g.Close())
		g.Go(ctx, nil, func(_ replica.Result, err error) { failed <- err })
		require.ErrorIs(t, <-failed, replica.ErrClosed)
	})
}

// Close ends each command of Go once, also if its context ends at the same time. Then no function runs any
// more, unless Go is called again.
func TestGoAndClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for i := range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			g := memoryHosts(t, ctx, 1, func(*replica.Config) {})[0].Group(1)
			_, err := g.Apply(ctx, nil)
			require.NoError(t, err)
			var begun, ended atomic.Int64
			var stopped atomic.Bool
			enough := make(chan struct{}) // the callers never wait, so the virtual time does not advance for a poll
			end := func(replica.Result, error) {
				if n := ended.Add(1); n == 100 {
					close(enough)
				}
			}
			var callers sync.WaitGroup
			for range 4 {
				callers.Go(func() {
					for n := 0; n < 1000 && !stopped.Load(); n++ { // Close may need time, so they end by themselves
						begun.Add(1)
						g.Go(ctx, []byte("x"), end)
					}
				})
			}
			<-enough
			stop := func() {
				stopped.Store(true)
				callers.Wait()
			}
			if i%2 == 0 {
				stop()
			}
			go cancel()
			require.NoError(t, g.Close())
			stop()
			require.Equal(t, begun.Load(), ended.Load())
		}
	})
}

// A follower rejects local commands, and a new host has a leader after it has joined.
func TestLocalAndJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		nodes := startNodes(t, dir, addrs)
		_, err := nodes[2].Create(ctx, 5, addrs[:2])
		require.NoError(t, err)
		_, err = nodes[2].Group(5).Apply(ctx, []byte("from a host without a replica"))
		require.NoError(t, err)
		require.ErrorContains(t, nodes[0].Group(6).Join(ctx, addrs[1]), "no member of group 6")
		require.NoError(t, nodes[2].Group(5).Join(ctx, addrs[0]))
		require.NoError(t, nodes[2].Group(5).Join(ctx, addrs[0]))
		require.Equal(t, []string{"from a host without a replica"}, nodes[2].read(t, ctx, 5))
		accepted := 0
		for _, n := range nodes {
			_, err := n.Group(5).Apply(ctx, []byte("x"), replica.Local())
			if err == nil {
				accepted++
				continue
			}
			require.ErrorIs(t, err, replica.ErrNoLeader)
			require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
		}
		require.Equal(t, 1, accepted)
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
	})
}

// A snapshot of any member can replace the state on all members, also after a restart.
func TestBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		hosts := openAll(t, dir, addrs, addrs)
		large := string(bytes.Repeat([]byte("x"), 3<<20))
		for _, command := range []string{"a", large} {
			_, err := hosts[0].Apply(ctx, []byte(command))
			require.NoError(t, err)
		}
		var backup bytes.Buffer
		s, err := hosts[1].Snapshot(ctx, replica.Linearizable, &backup)
		require.NoError(t, err)
		require.EqualValues(t, 2, s.Applied)
		_, err = hosts[2].Apply(ctx, []byte("mistake"))
		require.NoError(t, err)
		check := func(want ...string) {
			for _, h := range hosts {
				_, err := h.Read(ctx, replica.Linearizable, func() { require.Equal(t, want, h.list.All) })
				require.NoError(t, err)
			}
		}
		require.NoError(t, hosts[2].Restore(ctx, &backup))
		check("a", large)
		_, err = hosts[1].Apply(ctx, []byte("b"))
		require.NoError(t, err)
		for _, h := range hosts {
			require.NoError(t, h.Close())
		}
		hosts = openAll(t, dir, addrs, addrs)
		check("a", large, "b")
		broken := errors.New("the disk is gone")
		err = hosts[0].Restore(ctx, failing{broken})
		require.ErrorIs(t, err, broken)
		require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
		check("a", large, "b")
		for _, h := range hosts {
			require.NoError(t, h.Close())
		}
	})
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

// Two of three directories are lost. The third host continues alone, and gets new members.
func TestRecover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		hosts := openAll(t, dir, addrs, addrs)
		_, err := hosts[0].Apply(ctx, []byte("a"))
		require.NoError(t, err)
		_, err = hosts[0].Read(ctx, replica.Linearizable, nil)
		require.NoError(t, err)
		survivor := hosts[0].Host()
		_, err = survivor.Recover(ctx, addrs[1:], false)
		require.ErrorContains(t, err, "is not lost")
		for _, h := range hosts[1:] {
			require.NoError(t, h.Close())
			require.NoError(t, os.RemoveAll(filepath.Join(dir, h.addr)))
		}
		_, err = survivor.Recover(ctx, addrs[1:2], false)
		require.ErrorContains(t, err, "does not answer")
		for _, dryRun := range []bool{true, false} {
			found, err := survivor.Recover(ctx, addrs[1:], dryRun)
			require.NoError(t, err)
			require.Len(t, found, 1)
			require.EqualValues(t, 1, found[0].Group)
			require.Equal(t, addrs[0], found[0].Survivor)
			require.Len(t, hosts[0].Status().Members, map[bool]int{true: 3, false: 1}[dryRun])
		}
		_, err = hosts[0].Apply(ctx, []byte("b"))
		require.NoError(t, err)
		found, err := survivor.Recover(ctx, nil, true)
		require.NoError(t, err)
		require.Empty(t, found)
		joined := make(chan []host)
		go func() { joined <- openAll(t, dir, addrs[1:], nil) }()
		_, err = hosts[0].Change(ctx, 0, replica.Member{Addr: addrs[1]}, replica.Member{Addr: addrs[2]})
		require.NoError(t, err)
		hosts = append(hosts[:1], <-joined...)
		for _, h := range hosts {
			_, err := h.Read(ctx, replica.Linearizable, func() { require.Equal(t, []string{"a", "b"}, h.list.All) })
			require.NoError(t, err)
		}
		for _, h := range hosts {
			require.NoError(t, h.Close())
		}
	})
}
