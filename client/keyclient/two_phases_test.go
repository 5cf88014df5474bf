package keyclient

import (
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// bounding answers like stores that have a bound for each key; 0 means none. The atomic command commits at
// the least timestamp that it may choose.
func bounding(bounds map[string]uint64) func(Request) Response {
	return func(req Request) Response {
		switch q := req.(type) {
		case *kvrpcpb.BatchGetRequest:
			return &kvrpcpb.BatchGetResponse{}
		case *kvrpcpb.PrewriteRequest:
			if q.Context.TxnSource == atomicpb.WithBound || q.UseAsyncCommit {
				return &kvrpcpb.PrewriteResponse{MinCommitTs: bounds[string(q.Mutations[0].Key)]}
			}
		case *kvrpcpb.RawCoprocessorRequest:
			var command atomicpb.Request
			_ = command.Decode(q.Data)
			return &kvrpcpb.RawCoprocessorResponse{Data: (&atomicpb.Response{CommitTS: command.CommitAt + 1}).Encode()}
		}
		return succeed(req)
	}
}

// writing returns a transaction that began at 5, and writes some keys.
func writing(keys ...string) Commit {
	txn := Commit{Start: 5}
	for _, key := range keys {
		txn.Writes = append(txn.Writes, Write{Key: []byte(key)})
	}
	return txn
}

// repeating is writing for an attempt after a conflict, which never commits in parallel.
func repeating(keys ...string) Commit {
	txn := writing(keys...)
	txn.Repeated = true
	return txn
}

// transfer reads and writes the keys b and z, and returns the commit timestamp.
func transfer(t *testing.T, c *Client, repeated bool) uint64 {
	txn, accounts := c.Begin(), []Row{{Key: []byte("b")}, {Key: []byte("z")}}
	require.NoError(t, txn.Fill(t.Context(), accounts))
	for _, account := range accounts {
		require.NoError(t, txn.Write(Write{Key: account.Key, Value: []byte("v")}))
	}
	commitTS, err := txn.Commit(t.Context(), repeated)
	require.NoError(t, err)
	return commitTS
}

// These are the figures of docs/internals/client.md.
func TestTheCostOfATransferAfterAConflict(t *testing.T) {
	for name, want := range map[string]struct {
		bound              uint64
		waited, timestamps int
	}{"with a bound": {12, 4, 1}, "without": {0, 5, 2}} {
		t.Run(name, func(t *testing.T) {
			c, e := newScripted(bounding(map[string]uint64{"z": want.bound}))
			commitTS := transfer(t, c, true)
			require.Len(t, e.sent, 5)
			require.Equal(t, []string{"prewrite above 0, Put z", "atomic", fmt.Sprint("commit [z] at ", commitTS)}, e.sent[2:])
			require.Equal(t, want.waited, e.waited, "round trips")
			require.Equal(t, want.timestamps, e.timestamps(), "timestamps")
		})
	}
}

// T34: the greatest bound counts, and only if every region has returned one. The scheduler is at 10.
func TestACommitIsAboveAllBounds(t *testing.T) {
	for _, tc := range []struct{ z, zz, want uint64 }{{7, 9, 9}, {9, 7, 9}, {7, 0, 12}, {0, 7, 12}, {0, 0, 12}} {
		c, _ := newScripted(bounding(map[string]uint64{"z": tc.z, "zz": tc.zz}))
		commitTS, err := c.Commit(t.Context(), repeating("b", "z", "zz"))
		require.NoError(t, err)
		require.Equal(t, tc.want, commitTS, "bounds %d and %d", tc.z, tc.zz)
	}
}

// The primary region cannot commit at once after all. The bound of the other region says nothing about the
// readers of the primary key.
func TestACommitInTwoPhasesIgnoresBounds(t *testing.T) {
	stores := bounding(map[string]uint64{"z": 7})
	c, e := newScripted(func(req Request) Response {
		if describe(req) == "atomic" {
			return &kvrpcpb.RawCoprocessorResponse{Data: (&atomicpb.Response{TwoPhases: true}).Encode()}
		}
		return stores(req)
	})
	_, err := c.Commit(t.Context(), repeating("b", "z"))
	require.NoError(t, err)
	require.Equal(t, []string{"commit [b] at 11", "commit [z] at 11"}, e.sent[len(e.sent)-2:])
}
