package conn

import (
	"testing"
	"testing/synctest"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
)

var (
	lockedKey, otherKey = []byte("locked"), []byte("other")
	commitOfLocked      = &kvrpcpb.CommitRequest{Context: toStore, Keys: [][]byte{lockedKey}}
)

// afterPrewrite runs a test on a connection whose request 1 has locked lockedKey.
func afterPrewrite(t *testing.T, parallel bool, test func(t *testing.T, r *recorded)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorded(t)
		r.ask(t.Context(), &kvrpcpb.PrewriteRequest{
			Context: toStore, UseAsyncCommit: parallel, Mutations: []*kvrpcpb.Mutation{{Key: lockedKey}},
		})
		r.requireMessage(0, 1)
		r.answer(1)
		test(t, r)
	})
}

func TestCommitRecordsWaitForTheNextWrites(t *testing.T) {
	afterPrewrite(t, true, func(t *testing.T, r *recorded) {
		r.ask(t.Context(), commitOfLocked)
		r.ask(t.Context(), &kvrpcpb.GetRequest{Context: toStore, Key: otherKey})
		r.requireMessage(0, 3)
		r.answer(3)
		r.ask(t.Context(), &kvrpcpb.BatchGetRequest{Context: toStore, Keys: [][]byte{otherKey}})
		r.requireMessage(0, 4)
		r.ask(t.Context(), aPrewrite)
		r.requireMessage(0, 2, 5)
	})
	afterPrewrite(t, true, func(t *testing.T, r *recorded) {
		r.ask(t.Context(), commitOfLocked)
		r.requireMessage(maxCommitDelay, 2)
	})
}

// The caller of a commit in two phases waits for the record of its primary key.
func TestOnlyAParallelCommitIsDelayed(t *testing.T) {
	afterPrewrite(t, false, func(t *testing.T, r *recorded) {
		r.ask(t.Context(), commitOfLocked)
		r.requireMessage(0, 2)
	})
}

func TestNoRequestOfTheProcessWaitsForDelayedRecords(t *testing.T) {
	for _, req := range []keyclient.Request{
		&kvrpcpb.GetRequest{Context: toStore, Key: lockedKey},
		&kvrpcpb.BatchGetRequest{Context: toStore, Keys: [][]byte{otherKey, lockedKey}},
		&kvrpcpb.ScanRequest{Context: toStore},
		&kvrpcpb.CheckTxnStatusRequest{Context: toStore},
		&kvrpcpb.BatchRollbackRequest{Context: toStore, Keys: [][]byte{otherKey}},
		&kvrpcpb.CommitRequest{Context: toStore, Keys: [][]byte{otherKey}},
	} {
		for _, order := range [][]keyclient.Request{{commitOfLocked, req}, {req, commitOfLocked}} {
			afterPrewrite(t, true, func(t *testing.T, r *recorded) {
				var sent []uint64
				for _, next := range order {
					r.ask(t.Context(), next)
					for len(r.messages) > 0 {
						ids := <-r.messages
						sent = append(sent, ids...)
						r.answer(ids...)
					}
				}
				require.ElementsMatch(t, []uint64{2, 3}, sent, "%T", req)
			})
		}
	}
}
