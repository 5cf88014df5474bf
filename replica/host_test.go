package replica_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// node is a host that keeps the lists of its groups.
type node struct {
	*replica.Host
	mu    sync.Mutex
	lists map[uint64]*list
	// hang, if not nil, blocks the command "hang" until it is closed.
	hang chan struct{}
	hung atomic.Bool // the command "hang" has arrived
}

// hanging is a list whose command "hang" blocks.
type hanging struct {
	replica.StateMachine
	n *node
}

func (h hanging) Apply(e replica.Entry) []byte {
	if string(e.Command) == "hang" {
		h.n.hung.Store(true)
		<-h.n.hang
	}
	return h.StateMachine.Apply(e)
}

func (n *node) create(group uint64) replica.StateMachine {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lists[group] = new(list)
	return hanging{replica.JSON(n.lists[group]), n}
}

// read returns the group's list on this host.
func (n *node) read(t *testing.T, ctx context.Context, group uint64) (all []string) {
	_, err := n.Group(group).Read(ctx, replica.Linearizable, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		all = slices.Clone(n.lists[group].All)
	})
	require.NoError(t, err)
	return all
}

func startNode(t *testing.T, dir, addr string) *node {
	n := &node{lists: make(map[uint64]*list), hang: make(chan struct{})}
	h, err := replica.StartInBubble(replica.Config{Dir: filepath.Join(dir, addr), Addr: addr, New: n.create})
	require.NoError(t, err)
	n.Host = h
	return n
}

func startNodes(t *testing.T, dir string, addrs []string) (nodes []*node) {
	for _, addr := range addrs {
		nodes = append(nodes, startNode(t, dir, addr))
	}
	return nodes
}

// Four hosts have groups on different members. They keep them after a restart.
func TestManyGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 4)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		nodes := startNodes(t, dir, addrs)
		const groups = 20
		members := func(group uint64) []int { return []int{int(group % 4), int((group + 1) % 4), int((group + 2) % 4)} }
		var all sync.WaitGroup
		errs := make([]error, groups)
		for group := uint64(1); group <= groups; group++ {
			all.Go(func() {
				var list []string
				for _, i := range members(group) {
					list = append(list, addrs[i])
				}
				g, err := nodes[members(group)[2]].Create(ctx, group, list)
				if err == nil {
					_, err = g.Apply(ctx, fmt.Append(nil, "first of ", group))
				}
				errs[group-1] = err
			})
		}
		all.Wait()
		for _, err := range errs {
			require.NoError(t, err)
		}
		check := func(group uint64, want ...string) {
			for _, i := range members(group) {
				require.Equal(t, want, nodes[i].read(t, ctx, group))
			}
		}
		for group := uint64(1); group <= groups; group++ {
			check(group, fmt.Sprint("first of ", group))
		}
		for i, n := range nodes {
			require.NoError(t, n.Close())
			nodes[i] = startNode(t, dir, addrs[i])
		}
		for group := uint64(1); group <= groups; group++ {
			_, err := nodes[members(group)[0]].Group(group).Apply(ctx, []byte("second"))
			require.NoError(t, err)
			check(group, fmt.Sprint("first of ", group), "second")
		}
		for i, n := range nodes {
			var have, want []uint64
			for g := range n.Groups() {
				have = append(have, g.Number())
			}
			for group := uint64(1); group <= groups; group++ {
				if slices.Contains(members(group), i) {
					want = append(want, group)
				}
			}
			require.Equal(t, want, have)
			require.NoError(t, n.Close())
		}
	})
}

// A state machine that hangs stops its own group only, and another host leads this group soon.
func TestHangingMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		nodes := startNodes(t, dir, addrs)
		for group := uint64(1); group <= 2; group++ {
			_, err := nodes[0].Create(ctx, group, addrs)
			require.NoError(t, err)
		}
		leader := -1
		until(t, ctx, "the host knows the leader", func() bool { // Create does not wait for the election
			leader = slices.Index(addrs, nodes[0].Group(1).Status().Leader.Addr)
			return leader >= 0
		})
		for i, n := range nodes {
			if i != leader {
				close(n.hang)
			}
		}
		waiting, giveUp := context.WithCancel(ctx)
		defer giveUp()
		outcome := make(chan error, 1)
		go func() {
			_, err := nodes[(leader+1)%3].Group(1).Apply(waiting, []byte("hang"))
			outcome <- err
		}()
		require.Eventually(t, nodes[leader].hung.Load, time.Minute, time.Millisecond)
		giveUp()
		err := <-outcome
		require.Equal(t, replica.Undetermined, replica.OutcomeOf(err))
		_, err = nodes[leader].Group(2).Apply(ctx, []byte("other"))
		require.NoError(t, err)
		for s := range nodes[leader].Group(1).Watch(ctx) {
			if s.Leader.Addr != addrs[leader] {
				break
			}
		}
		_, err = nodes[leader].Group(1).Apply(ctx, []byte("next"))
		require.NoError(t, err)
		close(nodes[leader].hang)
		require.Equal(t, []string{"hang", "next"}, nodes[leader].read(t, ctx, 1))
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
	})
}

// Callers that give up and try again, on any host, get one group.
// This test needs real time, in which a deadline can end in the middle of a request.
func TestCreateAgain(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	nodes := memoryHosts(t, ctx, 3, func(*replica.Config) {})
	var all sync.WaitGroup
	for group := uint64(2); group < 30; group++ {
		all.Go(func() {
			for try := 1; ctx.Err() == nil; try++ {
				short, end := context.WithTimeout(ctx, time.Duration(try*try)*time.Millisecond)
				_, err := nodes[try%3].Create(short, group, []string{"a:1", "b:1", "c:1"})
				end()
				if err == nil {
					break
				}
				assert.ErrorIs(t, err, context.DeadlineExceeded)
			}
			for _, n := range nodes {
				_, err := n.Group(group).Apply(ctx, []byte("x"))
				assert.NoError(t, err)
			}
			assert.Len(t, nodes[0].read(t, ctx, group), 3)
		})
	}
	all.Wait()
	for _, n := range nodes {
		require.NoError(t, n.Close())
	}
}

// Lists that differ are refused by naming both.
func TestCreateWithOtherMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, all := t.TempDir(), addresses(t, 4)
		slices.Sort(all)
		addrs, other := all[:3], []string{all[0], all[1], all[3]} // the last one of both lists does not run
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		first, second := startNode(t, dir, addrs[0]), startNode(t, dir, addrs[1])
		waiting, stop := context.WithCancel(ctx)
		ended := make(chan error)
		go func() {
			var err error
			for waiting.Err() == nil { // the other list may come first
				_, err = first.Create(waiting, 1, addrs)
				time.Sleep(time.Millisecond)
			}
			ended <- err
		}()
		for conflict := false; !conflict; time.Sleep(10 * time.Millisecond) {
			short, end := context.WithTimeout(ctx, 100*time.Millisecond)
			_, err := second.Create(short, 1, other)
			require.Error(t, err)
			if conflict = short.Err() == nil && !errors.Is(err, context.DeadlineExceeded); conflict {
				require.ErrorContains(t, err, addrs[2])
				require.ErrorContains(t, err, "those of "+addrs[1]+" are")
			}
			end()
		}
		stop()
		require.Error(t, <-ended) // of the last call: it was stopped, or met the other list
		// A request of the stopped call may still be served.
		until(t, ctx, "both hosts forget the lists", func() bool {
			_, err := second.Create(ctx, 1, addrs[:2])
			if err != nil {
				require.ErrorContains(t, err, "its members are")
			}
			return err == nil
		})
		require.NoError(t, first.Close())
		require.NoError(t, second.Close())
	})
}
