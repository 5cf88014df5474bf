package keyclient

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// outdatedScheduler names store 1 as the leader of a region on three stores. Its context ends after 50
// requests.
type outdatedScheduler struct {
	Env
	answer   func(n int, store uint64) Response
	requests int
	cancel   func()
}

var threePeers = []*metapb.Peer{{Id: 11, StoreId: 1}, {Id: 12, StoreId: 2}, {Id: 13, StoreId: 3}}

func getWithOutdatedScheduler(t *testing.T, answer func(n int, store uint64) Response) error {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := New(&outdatedScheduler{answer: answer, cancel: cancel}, Config{}).Get(ctx, Snapshot{TS: 1}, []byte("k"))
	return err
}

func (*outdatedScheduler) Timestamp(context.Context) (uint64, error) { return 2, nil }

func (*outdatedScheduler) Pause(ctx context.Context, _ time.Duration) bool { return ctx.Err() == nil }

func (*outdatedScheduler) Locate(context.Context, []byte) (*metapb.Region, *metapb.Peer, error) {
	return &metapb.Region{Peers: threePeers}, threePeers[0], nil
}

func (e *outdatedScheduler) Exchange(ctx context.Context, calls []Call) {
	if e.requests++; e.requests == 50 {
		e.cancel()
	}
	if calls[0].Err = ctx.Err(); calls[0].Err == nil {
		calls[0].Response = e.answer(e.requests, calls[0].Request.GetContext().Peer.StoreId)
	}
}

func notLeader(leader *metapb.Peer) *errorpb.Error {
	return &errorpb.Error{Message: "not leader", NotLeader: &errorpb.NotLeader{Leader: leader}}
}

// The scheduler learns of a new leader late if that leader's store cannot reach it. However long the election
// has taken, the scheduler's answers must not keep the client from following the stores' hints.
func TestTheLeaderIsFoundDespiteAnOutdatedScheduler(t *testing.T) {
	for _, former := range []*errorpb.Error{notLeader(threePeers[2]), {RegionNotFound: &errorpb.RegionNotFound{}}} {
		for election := range 12 {
			err := getWithOutdatedScheduler(t, func(n int, store uint64) Response {
				if n <= election {
					return &kvrpcpb.GetResponse{RegionError: notLeader(nil)}
				}
				return &kvrpcpb.GetResponse{RegionError: []*errorpb.Error{former, notLeader(threePeers[2]), nil}[store-1]}
			})
			require.NoError(t, err, "%v after an election of %d requests", former, election)
		}
	}
}

func TestATimeoutDoesNotBlameARefusalThatIsOver(t *testing.T) {
	err := getWithOutdatedScheduler(t, func(n int, _ uint64) Response {
		switch {
		case n == 1:
			return &kvrpcpb.GetResponse{RegionError: notLeader(threePeers[2])}
		case n%2 == 0: // one running transaction after another, each of which lets the reader pass
			lock := &kvrpcpb.LockInfo{Key: []byte("k"), PrimaryLock: []byte("k"), LockVersion: uint64(n)}
			return &kvrpcpb.GetResponse{Error: &kvrpcpb.KeyError{Locked: lock}}
		}
		return &kvrpcpb.CheckTxnStatusResponse{LockTtl: 1, Action: kvrpcpb.Action_MinCommitTSPushed}
	})
	require.Error(t, err)
	require.NotContains(t, err.Error(), "not leader")
}

// A leader that hangs makes the client ask the next peer, which names that leader again.
func TestATimeoutBlamesTheLeaderThatHangs(t *testing.T) {
	err := getWithOutdatedScheduler(t, func(int, uint64) Response {
		return &kvrpcpb.GetResponse{RegionError: notLeader(threePeers[2])} // the last request has no answer
	})
	require.ErrorContains(t, err, "has not answered in time (store 3")
}

func TestOnlyAMinorityOfFullDisksIsAwaited(t *testing.T) {
	fullUntil := func(last int, stores ...uint64) error {
		return getWithOutdatedScheduler(t, func(n int, _ uint64) Response {
			if n > last {
				return &kvrpcpb.GetResponse{}
			}
			return &kvrpcpb.GetResponse{RegionError: &errorpb.Error{DiskFull: &errorpb.DiskFull{StoreId: stores}}}
		})
	}
	require.NoError(t, fullUntil(30, 1), "another store takes over")
	require.Same(t, ErrDisksFull, fullUntil(10, 1, 2))
	require.Same(t, ErrDisksFull, fullUntil(45, 1), "a region with one full and one dead store finds no other leader")
}

func TestATimeoutDuringAHandoverDoesNotReportFullDisks(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	env := &outdatedScheduler{cancel: cancel, requests: 40, answer: func(int, uint64) Response {
		return &kvrpcpb.GetResponse{RegionError: &errorpb.Error{Message: "full", DiskFull: &errorpb.DiskFull{StoreId: []uint64{1}}}}
	}}
	_, err := New(env, Config{}).Get(ctx, Snapshot{TS: 1}, []byte("k"))
	require.ErrorContains(t, err, "(full)")
	require.Equal(t, errcode.Unavailable, errcode.Of(err))
}

// deadStore has a region for each key of one byte. Its routes name each store in turn, although store 1 is
// dead, and store 3 leads all its former regions.
type deadStore struct {
	Env
	// electing is the number of requests that the first region refuses.
	electing int
	// throttles makes all stores answer, but refuse the second half of each round.
	throttles bool
	paused    time.Duration
}

func (e *deadStore) Pause(_ context.Context, d time.Duration) bool {
	e.paused += d
	return true
}

func (*deadStore) LocateRange(context.Context, keyrange.Range, int) []Located { return nil }

func (*deadStore) Locate(_ context.Context, stored []byte) (*metapb.Region, *metapb.Peer, error) {
	n := stored[0]
	start, end := memcomparable.Encode(nil, []byte{n}), memcomparable.Encode(nil, []byte{n + 1})
	return &metapb.Region{Id: uint64(n), StartKey: start, EndKey: end, Peers: threePeers}, threePeers[n%3], nil
}

func (e *deadStore) Exchange(_ context.Context, calls []Call) {
	for i := range calls {
		to, resp := calls[i].Request.GetContext(), &kvrpcpb.BatchGetResponse{}
		switch {
		case e.throttles && i > len(calls)/2:
			resp.RegionError = &errorpb.Error{ProposalInMergingMode: &errorpb.ProposalInMergingMode{}}
		case e.throttles:
		case to.Peer.StoreId == 1:
			calls[i].Err, calls[i].Unsent = io.ErrClosedPipe, true
			continue
		case to.RegionId == 0 && e.electing > 0:
			e.electing--
			resp.RegionError = notLeader(nil)
		case to.RegionId%3 == 0 && to.Peer.StoreId == 2:
			resp.RegionError = notLeader(threePeers[2])
		}
		calls[i].Response = resp
	}
}

func TestWhatLengthensThePausesOfACallOverManyRegions(t *testing.T) {
	pausesOfARead := func(env *deadStore) time.Duration {
		rows := make([]Row, 250)
		for i := range rows {
			rows[i].Key = []byte{byte(i)}
		}
		require.NoError(t, New(env, Config{}).Fill(t.Context(), Snapshot{TS: 1}, rows))
		return env.paused
	}
	require.Zero(t, pausesOfARead(&deadStore{}), "each round meets the dead store, but each request finds its leader")
	require.InDelta(t, 40*electionPause, pausesOfARead(&deadStore{electing: 20}), float64(20*electionPause))
	require.Greater(t, pausesOfARead(&deadStore{electing: electionRetries}), 40*longestPause, "an outage")
	require.Greater(t, pausesOfARead(&deadStore{throttles: true}), 2*longestPause)
}
