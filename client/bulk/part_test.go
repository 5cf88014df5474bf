package bulk

import (
	"bytes"
	"runtime"
	"testing"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// A message has the rows that expire at the same time.
func TestMessage(t *testing.T) {
	l := &Loader{now: 100_000 << timestamp.LogicalBits}
	rows := []Row{
		{Key: []byte("a"), Value: []byte("1"), TTL: 5},
		{Key: []byte("b"), TTL: 5},
		{Key: []byte("c"), Value: []byte("3"), TTL: 6},
		{Key: []byte("d"), Value: []byte("4"), Delete: true},
	}
	var got []*import_sstpb.RawWriteBatch
	var p part
	for _, row := range rows {
		p.add(&row, l.timeOf(&row))
	}
	for _, m := range p.messages {
		msg := l.request(m)
		var req import_sstpb.RawWriteRequest
		require.NoError(t, req.Unmarshal(append(msg.head, msg.pairs...)))
		got = append(got, req.GetBatch())
	}
	require.Equal(t, []*import_sstpb.RawWriteBatch{
		{Ttl: 5, Ts: l.now, Pairs: []*import_sstpb.Pair{
			{Key: []byte("a"), Value: []byte("1")}, {Key: []byte("b"), Value: []byte{}},
		}},
		{Ttl: 6, Ts: l.now, Pairs: []*import_sstpb.Pair{{Key: []byte("c"), Value: []byte("3")}}},
		{Pairs: []*import_sstpb.Pair{{Key: []byte("d"), Op: import_sstpb.Pair_Delete}}},
	}, got)
}

// A region may end at any row: within a message, or between two.
func TestDivide(t *testing.T) {
	const rows = 40
	key := func(i int) []byte { return []byte{byte(i)} }
	var p part
	for i := range rows {
		p.add(&Row{Key: key(i), Value: make([]byte, i*i*100), Delete: i%7 == 0}, uint64(i/15))
	}
	l := load{Loader: new(Loader)}
	for end := 1; end <= rows; end++ {
		before, others := divide(p.messages, func(k []byte) bool { return bytes.Compare(k, key(end)) >= 0 })
		require.EqualValues(t, end, l.visible(before))
		require.EqualValues(t, rows-end, l.visible(others))
		if end < rows {
			require.Equal(t, []any{key(end), uint64(end / 15)}, []any{others[0].firstKey(), others[0].time})
		}
	}
}

// To fill a part and to send it allocates little more than the part's size, however short its rows are.
func TestAPartMakesNoGarbage(t *testing.T) {
	var before, after runtime.MemStats
	l, p, row := new(Loader), new(part), Row{Key: []byte("key"), Value: []byte("short")}
	runtime.ReadMemStats(&before)
	for p.size < partBytes {
		p.add(&row, 0)
	}
	for _, m := range p.messages {
		l.request(m)
	}
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(partBytes*5/4))
}

// The error of a load that has timed out contains the last refusal of a store, even if no store answers any
// more.
func TestTheLastRefusalIsNamed(t *testing.T) {
	var refused *client.StoreError
	gone := errors.New("connection refused")
	require.Equal(t, gone, withRefusal(gone, &refused))
	full := &client.StoreError{Store: 3, Text: "the disk is full"}
	require.Equal(t, error(full), withRefusal(full, &refused))
	require.EqualError(t, withRefusal(gone, &refused), "store 3: the disk is full; now: connection refused")
}

// Full disks have a timeout of their own, if the caller sets one.
func TestRetryTimeoutWithFullDisks(t *testing.T) {
	full := errors.Annotate(&client.StoreError{Region: &errorpb.Error{DiskFull: &errorpb.DiskFull{}}}, "bulk load")
	l := &Loader{opts: Options{RetryTimeout: 120, FullDiskTimeout: 15}}
	require.EqualValues(t, 15, l.timeoutAfter(full))
	require.EqualValues(t, 120, l.timeoutAfter(&client.StoreError{Region: &errorpb.Error{}}))
	l.opts.FullDiskTimeout = 0
	require.EqualValues(t, 120, l.timeoutAfter(full))
}
