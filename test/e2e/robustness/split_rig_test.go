//go:build e2e

package robustness

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// benchKey is the n-th key of `shoal bench raw`.
func benchKey(n int) []byte { return fmt.Appendf(nil, "bench/%012d", n) }

func contextOf(d process.Region, p process.Peer) *kvrpcpb.Context {
	return &kvrpcpb.Context{
		RegionId: d.ID, RegionEpoch: &metapb.RegionEpoch{ConfVer: d.Epoch.ConfVer, Version: d.Epoch.Version},
		Peer: &metapb.Peer{Id: p.ID, StoreId: p.Store},
	}
}

// among returns those of the sorted keys that lie inside the region, without its start key.
func among(t *testing.T, d process.Region, keys [][]byte) [][]byte {
	start, err := hex.DecodeString(d.Start)
	require.NoError(t, err)
	end, err := hex.DecodeString(d.End)
	require.NoError(t, err)
	from, found := slices.BinarySearchFunc(keys, start, bytes.Compare)
	if found {
		from++
	}
	to := len(keys)
	if len(end) > 0 {
		to, _ = slices.BinarySearchFunc(keys, end, bytes.Compare)
	}
	return keys[from:max(from, to)]
}

// addressOf returns a store's address from the scheduler.
func (c *cluster) addressOf(store uint64) string {
	var s struct {
		Store struct {
			Address string `json:"address"`
		} `json:"store"`
	}
	require.True(c.t, c.Get(fmt.Sprintf("http://%s/pd/api/v1/store/%d", c.PD(), store), &s))
	return s.Store.Address
}

// splitAt splits regions at these sorted keys, and waits until the scheduler knows all regions and their
// leaders. A request divides a region into equal parts, so that few rounds are enough.
func (c *cluster) splitAt(keys [][]byte) {
	const atOnce = 50
	deadline := time.Now().Add(3 * time.Minute)
	for time.Now().Before(deadline) {
		left := 0
		regions := c.Regions()
		for _, r := range regions {
			mine := among(c.t, r, keys)
			if left += len(mine); len(mine) == 0 || r.Leader.Store == 0 {
				continue
			}
			parts := min(len(mine), atOnce)
			var at [][]byte
			for i := range parts {
				at = append(at, mine[(i+1)*len(mine)/(parts+1)])
			}
			c.split(r, at)
		}
		if left == 0 && len(regions) > len(keys) {
			c.WaitWhole()
			return
		}
	}
	c.t.Fatal("the regions were not split in time")
}

// split sends one request; the scheduler's next answer shows whether it succeeded.
func (c *cluster) split(r process.Region, keys [][]byte) {
	conn, err := rpc.Dial(c.addressOf(r.Leader.Store), rpc.Security{})
	require.NoError(c.t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	req := &kvrpcpb.SplitRegionRequest{Context: contextOf(r, r.Leader), SplitKeys: keys, IsRawKv: !c.txn}
	if c.txn { // the store encodes the keys
		req.SplitKeys = nil
		for _, k := range keys {
			user, err := memcomparable.DecodeKey(k)
			require.NoError(c.t, err)
			req.SplitKeys = append(req.SplitKeys, user)
		}
	}
	_, _ = tikvpb.NewTikvClient(conn).SplitRegion(ctx, req)
}

// divide splits this many benchmark keys into n regions.
func (c *cluster) divide(n, keys int) {
	var at [][]byte
	for i := 1; i < n; i++ {
		key := benchKey(i * keys / n)
		if c.txn {
			key = memcomparable.Encode(nil, key)
		}
		at = append(at, key)
	}
	c.splitAt(at)
}
