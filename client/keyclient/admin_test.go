package keyclient

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/gc"
)

func TestLocksAreListedInPagesAndWaitsOnce(t *testing.T) {
	var starts []string
	c, _ := newScripted(func(req Request) Response {
		q, scans := req.(*kvrpcpb.ScanLockRequest)
		if !scans {
			return &kvrpcpb.GetLockWaitInfoResponse{Entries: []*deadlock.WaitForEntry{{}}}
		}
		starts = append(starts, string(q.StartKey))
		resp := new(kvrpcpb.ScanLockResponse)
		for i := 0; len(q.StartKey) == 0 && i < int(q.Limit); i++ {
			resp.Locks = append(resp.Locks, &kvrpcpb.LockInfo{Key: decimalKey(i)})
		}
		return resp
	})
	locks := 0
	waits, err := c.Locks(t.Context(), keyrange.Range{End: []byte("zz")}, 5, func(*kvrpcpb.LockInfo) { locks++ })
	require.NoError(t, err)
	require.Equal(t, []string{"", string(decimalKey(locks-1)) + "\x00", "m"}, starts)
	require.Len(t, waits, 1)
}

func TestARefusedPageOfLocksShrinks(t *testing.T) {
	refusal := &errorpb.Error{Message: "the response is too large", RaftEntryTooLarge: &errorpb.RaftEntryTooLarge{}}
	for fitting, want := range map[uint32]int{100: 64, 0: 0} {
		c, _ := newScripted(func(req Request) Response {
			q, scans := req.(*kvrpcpb.ScanLockRequest)
			if !scans {
				return &kvrpcpb.GetLockWaitInfoResponse{}
			}
			if q.Limit == 0 || q.Limit > fitting {
				return &kvrpcpb.ScanLockResponse{RegionError: refusal}
			}
			resp := new(kvrpcpb.ScanLockResponse)
			for i := 0; len(q.StartKey) == 0 && i < int(q.Limit); i++ {
				resp.Locks = append(resp.Locks, &kvrpcpb.LockInfo{Key: decimalKey(i)})
			}
			return resp
		})
		locks := 0
		_, err := c.Locks(t.Context(), keyrange.Range{}, 5, func(*kvrpcpb.LockInfo) { locks++ })
		require.Equal(t, want, locks)
		require.Equal(t, fitting == 0, err != nil, err)
	}
}

func TestASweepReadsItsPageAgainAfterARegionError(t *testing.T) {
	refusal := &errorpb.Error{EpochNotMatch: &errorpb.EpochNotMatch{}}
	lock := &kvrpcpb.LockInfo{Key: []byte("b"), PrimaryLock: []byte("a"), LockVersion: 3}
	c, e := newScripted(func(req Request) Response {
		switch req.(type) {
		case *kvrpcpb.ScanLockRequest:
			return &kvrpcpb.ScanLockResponse{Locks: []*kvrpcpb.LockInfo{lock}}
		case *kvrpcpb.CheckTxnStatusRequest:
			return &kvrpcpb.CheckTxnStatusResponse{CommitVersion: 4}
		}
		resp := &kvrpcpb.ResolveLockResponse{RegionError: refusal}
		refusal = nil
		return resp
	})
	for s := gc.NewReaderSweep(5, 6, nil, []byte("c")); s.Next() != nil; {
		require.NoError(t, c.Advance(t.Context(), s))
	}
	require.Equal(t, []string{"ScanLock", "CheckTxnStatus", "resolve [b] at 4", "ScanLock", "resolve [b] at 4"}, e.sent)
}
