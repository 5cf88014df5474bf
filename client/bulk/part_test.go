package bulk

import (
	"testing"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// A message has the rows that expire at the same time. It takes no more memory than its content: if every row
// expires at another time, thousands of messages wait to be sent.
func TestMessage(t *testing.T) {
	l := &Loader{now: 100_000 << timestamp.LogicalBits}
	rows := []Row{
		{Key: []byte("a"), Value: []byte("1"), TTL: 5},
		{Key: []byte("b"), TTL: 5},
		{Key: []byte("c"), Value: []byte("3"), TTL: 6},
		{Key: []byte("d"), Value: []byte("4"), Delete: true},
	}
	var got []*import_sstpb.RawWriteBatch
	for len(rows) > 0 {
		var msg encoded
		msg, rows = l.message(rows)
		require.Equal(t, len(msg.pairs), cap(msg.pairs))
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
