package replica_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// A group is deleted while one member is down. No host keeps its data, and its number can be used again.
func TestDelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 4)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		nodes := startNodes(t, dir, addrs)
		for group := uint64(1); group <= 2; group++ {
			_, err := nodes[3].Create(ctx, group, addrs[:3])
			require.NoError(t, err)
			_, err = nodes[0].Group(group).Apply(ctx, []byte("old"))
			require.NoError(t, err)
		}
		former := nodes[1].Group(1)
		require.NoError(t, former.Transfer(ctx, addrs[1]))
		require.NoError(t, nodes[2].Close())
		require.NoError(t, nodes[3].Group(1).Delete(ctx), "by a host without a replica")
		_, err := former.Apply(ctx, []byte("late"))
		require.ErrorIs(t, err, replica.ErrDeleted)
		require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
		require.NoError(t, former.Delete(ctx), "repeated")

		nodes[2] = startNode(t, dir, addrs[2])
		for _, n := range nodes[:3] {
			until(t, ctx, "only group 2 is left", func() bool {
				var left []uint64
				for g := range n.Groups() {
					left = append(left, g.Number())
				}
				return slices.Equal(left, []uint64{2})
			})
		}
		require.NoError(t, nodes[0].Group(2).Delete(ctx))
		for _, n := range nodes {
			until(t, ctx, "the data are deleted", func() bool { return n.Used(t) == 0 })
		}
		_, err = nodes[2].Create(ctx, 1, addrs[1:])
		require.NoError(t, err)
		_, err = nodes[0].Group(1).Apply(ctx, []byte("new"))
		require.NoError(t, err)
		for _, n := range nodes[1:] {
			require.Equal(t, []string{"new"}, n.read(t, ctx, 1))
		}
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
	})
}
