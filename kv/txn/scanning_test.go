package txn

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/internal/newest"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// NewestChanges implements newest.Snapshot. The snapshots of kvData.do have no cache.
func (s leaderSnapshot) NewestChanges() newest.View { return newest.Of(s.Snapshot.(snapshot).Snapshot) }

func inPages(scan kvrpcpb.ScanRequest) *kvrpcpb.ScanRequest {
	scan.Context = &kvrpcpb.Context{TxnSource: scan.Context.GetTxnSource() | atomicpb.InPages}
	return &scan
}

func pairsIn(t *testing.T, resp request.Response) []*kvrpcpb.KvPair {
	encoded, decoded := make([]byte, resp.Size()), new(kvrpcpb.ScanResponse)
	_, err := resp.MarshalToSizedBuffer(encoded)
	require.NoError(t, err)
	require.NoError(t, decoded.Unmarshal(encoded))
	for _, p := range decoded.Pairs {
		p.Value = append([]byte{}, p.Value...)
	}
	return decoded.Pairs
}

// T38: a leader's scans return the same with the cache of newest changes and without it, as pairs and as
// pages.
func TestScansOfCachedKeysAgainstTheSnapshot(t *testing.T) {
	db, err := pebbledb.Open(pebbledb.Options{Dir: t.TempDir(), UnsafeNoSync: true, NewestCacheBytes: 1 << 20})
	require.NoError(t, err)
	defer db.Close()
	s, rng := newLeading(t), rand.New(rand.NewPCG(5, 6))
	s.db, s.region.StartKey, s.region.EndKey = db, nil, nil
	key := func() string { return fmt.Sprintf("k%03d", rng.IntN(300)) }
	owners, locks := map[string]uint64{}, 0
	for ts := uint64(100); ts < 12_000; ts += 2 {
		k, value := key(), []string{"", fmt.Sprint(ts), fmt.Sprint(ts), fmt.Sprintf("%300d", ts)}[rng.IntN(4)]
		if owners[k] == 0 {
			owners[k] = ts - 1
			s.run(prewriteOf(owners[k], put(k, value)))
		}
		switch rng.IntN(10) {
		case 0: // the lock stays
		case 1:
			s.run(rollbacks(owners[k], k))
			owners[k] = 0
		default:
			s.run(commitOf(owners[k], ts, k))
			owners[k] = 0
		}
		if ts < 3000 || ts%8 != 0 {
			continue
		}
		scan := scanBetween(key(), []string{"", key()}[rng.IntN(2)], 1+rng.Uint32N(200))
		scan.Version, scan.Reverse, scan.KeyOnly = ts-rng.Uint64N(90), rng.IntN(2) == 0, rng.IntN(5) == 0
		scan.Context = &kvrpcpb.Context{TxnSource: []uint64{0, atomicpb.WithVersions}[rng.IntN(2)]}
		want := s.do(scan)
		require.Equal(t, want, s.run(scan), "%v", scan)
		require.Equal(t, pairsIn(t, want), pairsIn(t, s.run(inPages(*scan))), "%v", scan)
		locks += len(lockedIn(want))
	}
	require.Greater(t, locks, 1000)
	require.Greater(t, db.Metrics().NewestHits, uint64(1000))
}

func TestAPageEndsAtItsSize(t *testing.T) {
	d := newKVData(t)
	large := string(bytes.Repeat(b("v"), 100))
	d.given(write(1, 2, "c", large), write(1, 2, "d", large), write(1, 2, "e", large))
	d.rules.Limits.PageSize = 200
	for limit, cut := range map[uint32]bool{2: false, 3: true} {
		page := d.do(inPages(*scanBetween("c", "", limit))).(*atomicpb.Page)
		require.Equal(t, 2, page.Len())
		require.Equal(t, cut, page.Has(atomicpb.Cut))
	}
	require.Len(t, pairsIn(t, d.do(scanBetween("c", "", 9))), 3, "TiKV's clients would take a short page for the end")

	d.rules.Limits.MaxResponseSize = 100
	refused := d.do(inPages(*scanBetween("c", "", 9))).(*kvrpcpb.ScanResponse).Error
	require.Contains(t, refused.Abort, "server.max-response-size")
}

// The keys behind the range may be the tombstones of a long queue.
func TestAScanFillsTheCacheOnlyWithinItsRange(t *testing.T) {
	db, err := pebbledb.Open(pebbledb.Options{Dir: t.TempDir(), UnsafeNoSync: true, NewestCacheBytes: 1 << 20})
	require.NoError(t, err)
	defer db.Close()
	s := newLeading(t)
	s.db = db
	s.given(write(1, 2, "c", "v"), write(3, 4, "c", "w"), write(5, 6, "e", "v"), write(7, 8, "e", "w"))
	s.looks(getAtVersion("c", 9))
	for _, scan := range []struct {
		start, end string
		hits       uint64
	}{{"c", "d", 0}, {"c", "d", 1}, {"e", "f", 1}} {
		s.run(scanBetween(scan.start, scan.end, 9))
		require.Equal(t, scan.hits, db.Metrics().NewestHits, scan)
	}
}
