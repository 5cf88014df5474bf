//go:build e2e

package changes

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/watch"
)

// The present values of a keyspace have the keys that its clients use, and none of its neighbour.
func TestFollowInAKeyspace(t *testing.T) {
	t.Parallel()
	pd := []string{shoaltest.Start(t, shoaltest.Stores(1)).PD()}
	c, want := connect(t, pd[0]), make(map[string]string)
	for _, name := range []string{"bank", "shop", "zoo"} {
		_, err := c.api.CreateKeyspace(c.ctx, name)
		require.NoError(t, err)
		in := *c
		in.txn, err = txnkv.NewClient(pd, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(name))
		require.NoError(t, err)
		pairs := make(map[string]string)
		for i := range 50 {
			pairs[fmt.Sprint(i)] = name
		}
		if in.write(pairs, onePC); name == "shop" {
			want = pairs
		}
		require.NoError(t, in.txn.Close())
	}
	got := make(map[string]string)
	apply := func(b watch.Batch) error {
		for _, change := range b.Changes {
			got[string(change.Key)] = string(change.Value)
		}
		if b.Resolved > 0 {
			return errComplete
		}
		return nil
	}
	require.ErrorIs(t, watch.Follow(c.ctx, pd, watch.Options{Keyspace: "shop", Txn: true}, apply), errComplete)
	require.Equal(t, want, got)
	err := watch.Follow(c.ctx, pd, watch.Options{AllKeyspaces: true}, apply)
	require.ErrorContains(t, err, "Options.Keyspace must name")
}

// A copy whose backlog exceeds Options.Memory is read again, and then continues with changes. If the changes
// exceed the limit again at once, Follow ends.
func TestFollowWithABacklogAboveItsMemory(t *testing.T) {
	t.Parallel()
	pd := []string{shoaltest.Start(t, shoaltest.Stores(1)).PD()}
	c, want := connect(t, pd[0]), map[string]string{"gone": "soon"}
	from := c.write(want)
	got := maps.Clone(want)
	many := func(value string) map[string]string {
		for i := range 100 {
			want[fmt.Sprint(i)] = value
		}
		return want
	}
	want["gone"] = ""
	lock := c.prewrite(time.Minute, false, "v", "held") // so that Resolved cannot pass the backlog when it arrives
	c.write(many("backlog"))
	delete(want, "gone")

	resets, stage := 0, 0
	o := watch.Options{From: from, Memory: 2000, Warn: func(text string) {
		if strings.Contains(text, "all values are read again") && resets == 0 {
			c.commit(lock)
			want["held"] = "v"
		}
	}}
	err := watch.Follow(c.ctx, pd, o, func(b watch.Batch) error {
		if len(b.Reset) > 0 {
			resets++
			clear(got)
		}
		for _, change := range b.Changes {
			got[string(change.Key)] = string(change.Value)
		}
		switch {
		case resets == 0 || b.Resolved == 0:
		case stage == 0:
			require.Equal(t, want, got)
			c.write(map[string]string{"next": "change"})
			stage++
		case got["next"] != "":
			return errComplete
		}
		return nil
	})
	require.ErrorIs(t, err, errComplete)
	require.Equal(t, 1, resets)

	// This lock is outside the range, but in its region. It is older than the present values, so Resolved never
	// passes them.
	c.prewrite(time.Hour, false, "v", "zzz")
	err = watch.Follow(c.ctx, pd, watch.Options{Prefix: []byte("1"), Memory: 500}, func(b watch.Batch) error {
		if b.Resolved > 0 && stage == 1 {
			stage++
			c.write(many("more"))
		}
		return nil
	})
	require.Equal(t, &watch.LimitError{Limit: 500}, err)
}

var errComplete = errors.New("complete")
