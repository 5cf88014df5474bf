package keyclient

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/errtext"
)

// newRouted returns a client that knows its regions. The stores have the bounds 7 for b, and 9 for z.
func newRouted(t *testing.T) (*Client, *scripted) {
	c, e := newScripted(bounding(map[string]uint64{"b": 7, "z": 9}))
	_, err := c.Commit(t.Context(), writing("b", "z"))
	require.NoError(t, err)
	e.sent, e.rounds = nil, 0
	return c, e
}

// These are the figures of docs/internals/client.md.
func TestTheCostOfAParallelTransfer(t *testing.T) {
	c, e := newRouted(t)
	require.EqualValues(t, 9, transfer(t, c, false))
	require.Equal(t, []string{
		"BatchGet", "BatchGet", "prewrite above 0, Put b, async with [z]", "prewrite above 0, Put z, async with []",
		"commit [b] at 9", "commit [z] at 9",
	}, e.sent)
	require.Equal(t, 3, e.waited, "round trips")
	require.Equal(t, 1, e.timestamps(), "timestamps")
}

func TestWhatCommitsInParallel(t *testing.T) {
	isParallel := func(c *Client, e *scripted, txn Commit) bool {
		e.sent = nil
		_, _ = c.Commit(t.Context(), txn)
		return slices.ContainsFunc(e.sent, func(sent string) bool { return strings.Contains(sent, "async") })
	}
	c, e := newRouted(t)
	require.True(t, isParallel(c, e, writing("b", "z")))
	for name, change := range map[string]func(*Commit){
		"a read":           func(txn *Commit) { txn.ReadAt, txn.Keys = 5, [][]byte{[]byte("a")} },
		"a scan":           func(txn *Commit) { txn.ReadAt, txn.Ranges = 5, []keyrange.Range{keyrange.Prefix([]byte("a"))} },
		"an earlier read":  func(txn *Commit) { txn.ReadAt, txn.Writes[0].Read = 4, true },
		"an addition":      func(txn *Commit) { txn.Writes[0].Op = atomicpb.Add },
		"a second attempt": func(txn *Commit) { txn.Repeated = true },
		"copies":           func(txn *Commit) { txn.Repeatable = true },
		"many keys":        func(txn *Commit) { txn.Writes = append(large("a", maxParallelKeys-1).Writes, txn.Writes...) },
		"a long key":       func(txn *Commit) { txn.Writes[1].Key = []byte(strings.Repeat("z", maxParallelKeyBytes)) },
	} {
		txn := writing("b", "z")
		change(&txn)
		require.False(t, isParallel(c, e, txn), name)
	}
}

// T36: the key b is locked. The cases differ in the answers for the key z.
func TestTheOutcomeOfAParallelCommit(t *testing.T) {
	type answers = []*kvrpcpb.PrewriteResponse
	type state = kvrpcpb.CheckSecondaryLocksResponse
	refusal := func(e *kvrpcpb.KeyError) *kvrpcpb.PrewriteResponse {
		return &kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{e}}
	}
	conflict := refusal(&kvrpcpb.KeyError{Conflict: &kvrpcpb.WriteConflict{}})
	lock := func(bound uint64) *state {
		return &state{Locks: []*kvrpcpb.LockInfo{{UseAsyncCommit: bound > 0, MinCommitTs: bound}}}
	}
	const committed, failed, undetermined = "commit [z] at 9", "BatchRollback", ""
	for name, tc := range map[string]struct {
		// A nil answer is lost. The time runs out after the last one.
		prewrites answers
		z         *state
		collected bool
		want      string
	}{
		"a conflict":                    {prewrites: answers{conflict}, want: failed},
		"an ordinary lock":              {prewrites: answers{{}}, want: failed},
		"a repetition succeeds":         {prewrites: answers{nil, {MinCommitTs: 9}}, want: committed},
		"lost, and locked":              {prewrites: answers{nil}, z: lock(9), want: committed},
		"lost, and committed":           {prewrites: answers{nil}, z: &state{CommitTs: 9}, want: committed},
		"lost, and not locked":          {prewrites: answers{nil}, z: &state{}, want: failed},
		"lost, and an ordinary lock":    {prewrites: answers{nil}, z: lock(0), want: failed},
		"lost, refused, and then late":  {prewrites: answers{nil, conflict}, z: lock(9), want: committed},
		"an unclear refusal":            {prewrites: answers{refusal(&kvrpcpb.KeyError{Abort: "?"})}, z: lock(9), want: committed},
		"lost, and the store is silent": {prewrites: answers{nil}, want: undetermined},
		"lost, and gc has passed":       {prewrites: answers{nil}, z: &state{}, collected: true, want: undetermined},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			c, e := newRouted(t)
			stores := e.answer
			e.answer = func(req Request) Response {
				switch q := req.(type) {
				case *kvrpcpb.PrewriteRequest:
					if q.Mutations[0].Key[0] == 'z' {
						resp := tc.prewrites[0]
						if tc.prewrites = tc.prewrites[1:]; len(tc.prewrites) == 0 {
							cancel()
						}
						return orLost(resp)
					}
				case *kvrpcpb.CheckSecondaryLocksRequest:
					if q.Keys[0][0] == 'z' {
						return orLost(tc.z)
					}
					return lock(7)
				case *kvrpcpb.GetRequest:
					if tc.collected {
						return &kvrpcpb.GetResponse{Error: &kvrpcpb.KeyError{Abort: errtext.GCTooEarly}}
					}
				}
				return stores(req)
			}
			commitTS, err := c.Commit(ctx, writing("b", "z"))
			require.Equal(t, tc.want == committed, err == nil && commitTS == 9, "%d, %v", commitTS, err)
			require.Equal(t, tc.want == undetermined, errcode.Of(err) == errcode.Undetermined, "%v", err)
			for _, end := range []string{committed, failed} {
				require.Equal(t, tc.want == end, slices.Contains(e.sent, end), "%q", e.sent)
			}
		})
	}
}

// orLost returns a response, or no response for nil.
func orLost[R interface {
	Response
	comparable
}](resp R) Response {
	var none R
	if resp == none {
		return nil
	}
	return resp
}

// The readers of b would wait for as long as the transaction waits for the lock of z.
func TestAParallelCommitWaitsForNoRunningTransaction(t *testing.T) {
	for _, running := range []bool{false, true} {
		c, e := newRouted(t)
		stores, prewrites := e.answer, 0
		e.answer = func(req Request) Response {
			switch q := req.(type) {
			case *kvrpcpb.PrewriteRequest:
				if q.Mutations[0].Key[0] != 'z' {
					break
				}
				if prewrites++; prewrites == 1 {
					lock := &kvrpcpb.LockInfo{Key: []byte("z"), PrimaryLock: []byte("y"), LockVersion: 1, LockTtl: 3000}
					return &kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{{Locked: lock}}}
				}
			case *kvrpcpb.CheckTxnStatusRequest:
				if running {
					return &kvrpcpb.CheckTxnStatusResponse{LockTtl: 3000}
				}
				return &kvrpcpb.CheckTxnStatusResponse{CommitVersion: 2}
			case *kvrpcpb.ResolveLockRequest:
				return &kvrpcpb.ResolveLockResponse{}
			}
			return stores(req)
		}
		_, err := c.Commit(t.Context(), writing("b", "z"))
		if !running {
			require.NoError(t, err)
			continue
		}
		require.Equal(t, errcode.Conflict, errcode.Of(err))
		require.True(t, errcode.RolledBack(err))
		require.Contains(t, e.sent, "BatchRollback")
	}
}
