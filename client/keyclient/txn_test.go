package keyclient

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// The first rows are small, so the next step asks for more than the store can answer.
func TestAReadOfManyKeysShrinksItsSteps(t *testing.T) {
	c, e := newScripted(nil)
	e.answer = func(req Request) Response {
		keys, resp := req.(*kvrpcpb.BatchGetRequest).Keys, new(kvrpcpb.BatchGetResponse)
		if len(keys) > firstKeys {
			e.code, resp.Error = errcode.TooLarge, &kvrpcpb.KeyError{Abort: "too large"}
		}
		for _, key := range keys {
			resp.Pairs = append(resp.Pairs, &kvrpcpb.KvPair{Key: key, Value: key})
		}
		return resp
	}
	rows := make([]Row, 3*firstKeys)
	for i := range rows {
		rows[i].Key = fmt.Appendf(nil, "a%03d", i)
	}
	require.NoError(t, c.Begin().Fill(t.Context(), rows))
	for _, row := range rows {
		require.Equal(t, row.Key, row.Value)
	}
}

func TestStepsRecoverFromLargeRows(t *testing.T) {
	var s Steps
	s.Next(1000, stepBytes)
	require.True(t, s.Shrink())
	require.Equal(t, 1, s.Next(1000, stepBytes))
	require.False(t, s.Shrink(), "one row is too large")
	s.Saw(8 << 20)
	steps := 0
	for rows := 100_000; rows > 0; steps++ {
		rows -= s.Next(rows, stepBytes)
		s.Saw(100)
	}
	require.Less(t, steps, 200)
}

func withoutRows(Request) Response { return &kvrpcpb.ScanResponse{} }

func TestAShortScanDoesNotCopyTheOwnWrites(t *testing.T) {
	c, _ := newScripted(withoutRows)
	txn := c.Begin()
	for _, w := range large("item", 10_000).Writes {
		require.NoError(t, txn.Write(w))
	}
	for want, reverse := range map[string]bool{"item/0000": false, "item/9999": true} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got, q := "", Scan{Range: keyrange.Prefix([]byte("item/")), Reverse: reverse, Limit: 1}
		require.NoError(t, txn.Scan(t.Context(), q, func(row Row) bool {
			got += string(row.Key)
			return true
		}))
		runtime.ReadMemStats(&after)
		require.Equal(t, want, got)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(64<<10))
	}
}

func TestAScanMissesTheWritesOfItsOwnLoop(t *testing.T) {
	c, _ := newScripted(withoutRows)
	txn, seen := c.Begin(), ""
	put := func(key, value string) {
		require.NoError(t, txn.Write(Write{Key: []byte(key), Value: []byte(value)}))
	}
	put("a", "old")
	put("c", "old")
	require.NoError(t, txn.Scan(t.Context(), Scan{}, func(row Row) bool {
		seen += fmt.Sprintf("%s=%s ", row.Key, row.Value)
		put("b", "new")
		put("c", "new")
		return true
	}))
	require.Equal(t, "a=old c=old ", seen)
}
