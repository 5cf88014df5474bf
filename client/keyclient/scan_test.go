package keyclient

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// paging is a scripted cluster whose stores answer scans of some keys with pages.
type paging struct {
	*scripted
	keys     [][]byte
	pageRows int
	// ahead is the number of requests in progress, most its maximum, and overlapped counts those beside another.
	ahead, most, overlapped int
}

func newPaging(keys [][]byte, pageRows int) (*Client, *paging) {
	slices.SortFunc(keys, bytes.Compare)
	e := &paging{keys: slices.CompactFunc(keys, bytes.Equal), pageRows: pageRows}
	_, e.scripted = newScripted(e.page)
	return New(e, Config{}), e
}

func (e *paging) Beside(ctx context.Context, work func(context.Context)) func(bool) {
	e.overlapped += min(e.ahead, 1)
	e.ahead++
	e.most = max(e.most, e.ahead)
	work(ctx)
	return func(bool) { e.ahead-- }
}

// in returns the keys of a range, in the order of a scan.
func (e *paging) in(r keyrange.Range, reverse bool) [][]byte {
	keys := slices.DeleteFunc(slices.Clone(e.keys), func(key []byte) bool { return !r.Contains(key) })
	if reverse {
		slices.Reverse(keys)
	}
	return keys
}

func (e *paging) page(req Request) Response {
	q, page := req.(*kvrpcpb.ScanRequest), atomicpb.NewPage()
	r := keyrange.Range{Start: q.StartKey, End: q.EndKey}
	if q.Reverse {
		r.Start, r.End = r.End, r.Start
	}
	if q.Context.TxnSource&atomicpb.Present != 0 {
		page.Set(atomicpb.ShowsPresent)
	}
	for _, key := range e.in(r, q.Reverse) {
		page.Add(key, key, 0)
		if page.Len() == int(q.Limit) {
			break
		}
		if page.Len() == e.pageRows {
			page.Set(atomicpb.Cut)
			break
		}
	}
	page.Release = func() { clear(page.Body) }
	return page
}

// walked returns the keys of a scan that stops after some rows, unless stop is 0.
func walked(t *testing.T, c *Client, q Scan, stop int) [][]byte {
	keys := [][]byte{}
	require.NoError(t, c.Walk(t.Context(), Snapshot{TS: 5}, q, func(rows []Row) (bool, error) {
		for _, row := range rows {
			_ = append(row.Key, '!')
			keys = append(keys, row.Key)
		}
		return stop == 0 || len(keys) < stop, nil
	}))
	return keys
}

// keyForms make the nth key of typical tables.
var keyForms = map[string]func(rng *rand.Rand, n int) []byte{
	"decimal": func(_ *rand.Rand, n int) []byte { return fmt.Appendf(nil, "bank/%012d/row", n) },
	"binary":  func(_ *rand.Rand, n int) []byte { return binary.BigEndian.AppendUint64([]byte("id/"), uint64(n)*7) },
	"random":  func(rng *rand.Rand, _ int) []byte { return fmt.Appendf(nil, "user/%08x-%04x", rng.Uint32(), 7) },
}

// Whatever a scan guesses, it returns each row once, in order, and holds few pages.
func TestWalkAgainstAList(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		keys := [][]byte{{}}
		for n := range rng.IntN(300) {
			keys = append(keys, keyForms["decimal"](rng, n*n), keyForms["random"](rng, n), fmt.Append(nil, "z", n))
		}
		c, e := newPaging(keys, 1+rng.IntN(40))
		bound := func() []byte { return [][]byte{nil, e.keys[rng.IntN(len(e.keys))]}[rng.IntN(2)] }
		q := Scan{Range: keyrange.Range{Start: bound(), End: bound()}, Reverse: rng.IntN(2) == 0}
		want := e.in(q.Range, q.Reverse)
		if rng.IntN(2) == 0 {
			q.Limit = 1 + rng.IntN(500)
			want = want[:min(len(want), q.Limit)]
		}
		require.Equal(t, want, walked(t, c, q, 0))
		require.LessOrEqual(t, e.rounds, 20+(2+maxAhead)*len(want)/e.pageRows, "bad guesses end soon")
		first := walked(t, c, q, 1+rng.IntN(100))
		require.Equal(t, want[:len(first)], first)
		require.Zero(t, e.ahead, "each request was awaited or abandoned")
		require.LessOrEqual(t, e.most, maxAhead+1)
	}
}

func TestALongScanRequestsPagesInParallel(t *testing.T) {
	const rows, pageRows = 12_000, 400
	for name, form := range keyForms {
		for _, reverse := range []bool{false, true} {
			rng, keys := rand.New(rand.NewPCG(1, 2)), make([][]byte, rows)
			for n := range keys {
				keys[n] = form(rng, n)
			}
			c, e := newPaging(keys, pageRows)
			require.Len(t, walked(t, c, Scan{Reverse: reverse}, 0), len(e.keys))
			require.Less(t, e.rounds, 2*rows/pageRows, name)
			require.Greater(t, e.overlapped, e.rounds/2, name)
		}
	}
}

func TestAScanWithALimitNeedsOneRequest(t *testing.T) {
	keys := make([][]byte, 2000)
	for n := range keys {
		keys[n] = keyForms["decimal"](nil, n)
	}
	c, e := newPaging(keys, len(keys))
	require.Len(t, walked(t, c, Scan{Limit: 1000}, 0), 1000)
	require.Equal(t, 1, e.rounds)
}

// T37: a scan without a timestamp counts only if one page has all its rows. The regions meet at m.
func TestWhichScansNeedATimestamp(t *testing.T) {
	c, _ := newPaging([][]byte{[]byte("a"), []byte("b"), []byte("c"), []byte("d"), []byte("n")}, 3)
	for _, tc := range []struct {
		start, end  string
		limit, rows int
	}{
		{"a", "c", 0, 2},
		{"a", "z", 3, 3},
		{"e", "m", 5, 0},
		{"a", "e", 0, -1}, // the page is cut
		{"c", "z", 3, -1},
		{"c", "z", 0, -1},
		{"a", "c", presentRows + 1, -1},
	} {
		r := keyrange.Range{Start: []byte(tc.start), End: []byte(tc.end)}
		rows, ok, err := c.ScanPresent(t.Context(), Scan{Range: r, Limit: tc.limit})
		require.NoError(t, err)
		require.Equal(t, tc.rows >= 0, ok, tc)
		require.Len(t, rows, max(tc.rows, 0), tc)
	}
}

// T37: a store that ignores the option reads at version 0, and its answer must not count.
func TestAnUnconfirmedGetIsRepeatedWithATimestamp(t *testing.T) {
	c, e := newScripted(func(req Request) Response {
		if req.(*kvrpcpb.GetRequest).Version == 0 {
			return &kvrpcpb.GetResponse{NotFound: true}
		}
		return &kvrpcpb.GetResponse{Value: []byte("v")}
	})
	row, err := c.GetPresent(t.Context(), []byte("k"))
	require.NoError(t, err)
	require.Equal(t, "v", string(row.Value))
	require.Equal(t, 2, e.rounds)
}

func TestAPageOfLocksIsReadInSteps(t *testing.T) {
	const count, size = 100, 200 << 10
	for _, reverse := range []bool{false, true} {
		keys := make([][]byte, count)
		for n := range keys {
			keys[n] = keyForms["decimal"](nil, n)
		}
		c, e := newPaging(keys, count)
		value := make([]byte, size)
		e.answer = func(req Request) Response {
			if q, ok := req.(*kvrpcpb.BatchGetRequest); ok {
				require.LessOrEqual(t, len(q.Keys)*size, 2*stepBytes)
				resp := new(kvrpcpb.BatchGetResponse)
				for _, key := range q.Keys {
					resp.Pairs = append(resp.Pairs, &kvrpcpb.KvPair{Key: key, Value: value})
				}
				return resp
			}
			if _, ok := req.(*kvrpcpb.GetRequest); ok {
				return &kvrpcpb.GetResponse{Value: value}
			}
			return asLocks(e.page(req))
		}
		require.Equal(t, e.in(keyrange.Range{}, reverse), walked(t, c, Scan{Limit: count, Reverse: reverse}, 0))
	}
}

func TestLockedRowsThatAStoreRefusesTogether(t *testing.T) {
	const count, mostAtOnce = 100, 3
	keys := make([][]byte, count)
	for n := range keys {
		keys[n] = keyForms["decimal"](nil, n)
	}
	c, e := newPaging(keys, count)
	value := []byte("v")
	e.answer = func(req Request) Response {
		switch q := req.(type) {
		case *kvrpcpb.GetRequest:
			return &kvrpcpb.GetResponse{Value: value}
		case *kvrpcpb.BatchGetRequest:
			resp := new(kvrpcpb.BatchGetResponse)
			if len(q.Keys) > mostAtOnce {
				resp.Error = &kvrpcpb.KeyError{Abort: "max response size exceeded, size: 4, limit: 3"}
				return resp
			}
			for _, key := range q.Keys {
				resp.Pairs = append(resp.Pairs, &kvrpcpb.KvPair{Key: key, Value: value})
			}
			return resp
		}
		return asLocks(e.page(req))
	}
	require.Equal(t, e.in(keyrange.Range{}, false), walked(t, c, Scan{Limit: count}, 0))
}

// asLocks returns a page with a lock for each row of another one.
func asLocks(page Response) Response {
	locks, rows := atomicpb.NewPage(), page.(*atomicpb.Page).Rows()
	for key, _, _, ok := rows.Next(); ok; key, _, _, ok = rows.Next() {
		locks.AddLock(key, &kvrpcpb.KeyError{Locked: &kvrpcpb.LockInfo{Key: key}})
	}
	return locks
}

func TestAScanOfThePresentReportsWhyItsTimeHasRunOut(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	c, _ := newScripted(func(Request) Response {
		cancel()
		return &kvrpcpb.ScanResponse{RegionError: &errorpb.Error{Message: "the keyspace is throttled"}}
	})
	_, _, err := c.ScanPresent(ctx, Scan{Limit: 5})
	require.ErrorContains(t, err, "the keyspace is throttled")
}
