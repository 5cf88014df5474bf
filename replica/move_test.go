package replica_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// Hosts return at other addresses: first one, then both others at the same time, then all. The last time,
// they can only find each other through the list of members.
func TestMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 9)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		hosts, free := openAll(t, dir, addrs[:3], addrs[:3]), addrs[3:]
		applied := 0
		for _, moved := range [][]int{{}, {0}, {1, 2}, {0, 1, 2}} {
			next := free[:len(moved)]
			free = free[len(moved):]
			for at, i := range moved {
				require.NoError(t, hosts[i].Close())
				require.NoError(t, os.Rename(filepath.Join(dir, hosts[i].addr), filepath.Join(dir, next[at])))
			}
			var members []string
			if len(moved) == 3 {
				members = next
			}
			for i, h := range openAll(t, dir, next, members) {
				hosts[moved[i]] = h
			}
			for _, h := range hosts {
				applied++
				r, err := h.Apply(ctx, []byte("x"))
				require.NoError(t, err)
				require.Equal(t, fmt.Sprint(applied), string(r.Data))
			}
			for _, h := range hosts {
				until(t, ctx, "the host knows the addresses of all", func() bool {
					known := 0
					for _, m := range h.Status().Members {
						for _, other := range hosts {
							if m.Addr == other.addr {
								known++
							}
						}
					}
					return known == len(hosts)
				})
			}
		}
		for _, h := range hosts {
			require.NoError(t, h.Close())
		}
	})
}

// A copy of a data directory does not start while the original is in use.
func TestCopiedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 2)
		require.NoError(t, openAll(t, dir, addrs[:1], addrs[:1])[0].Close())
		require.NoError(t, os.CopyFS(filepath.Join(dir, addrs[1]), os.DirFS(filepath.Join(dir, addrs[0]))))
		original := openAll(t, dir, addrs[:1], nil)[0]
		_, err := replica.OpenInBubble(filepath.Join(dir, addrs[1]), addrs[1], nil, replica.JSON(new(list)))
		require.ErrorContains(t, err, "never copy a data directory")
		require.NoError(t, original.Close())
	})
}

// A member that the leader knows from another group can be reached by all members.
func TestMemberOfAnotherGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		network, nodes := replica.MemoryNetwork(), make(map[string]*node)
		for _, addr := range []string{"a:1", "b:1", "c:1"} {
			n := &node{lists: make(map[uint64]*list)}
			var err error
			n.Host, err = replica.StartInBubble(replica.Config{Addr: addr, New: n.create, Network: network, InMemory: true})
			require.NoError(t, err)
			nodes[addr] = n
		}
		_, err := nodes["a:1"].Create(ctx, 1, []string{"a:1", "c:1"})
		require.NoError(t, err)
		_, err = nodes["a:1"].Create(ctx, 2, []string{"a:1", "b:1"})
		require.NoError(t, err)
		require.NoError(t, nodes["a:1"].Group(2).Transfer(ctx, "a:1"))
		require.NoError(t, nodes["c:1"].Group(2).Join(ctx, "a:1"))
		require.NoError(t, nodes["a:1"].Group(2).Transfer(ctx, "b:1"))
		_, err = nodes["b:1"].Group(2).Apply(ctx, []byte("x"))
		require.NoError(t, err)
		require.Equal(t, []string{"x"}, nodes["c:1"].read(t, ctx, 2))
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
	})
}
