package server

import (
	"context"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/rpc"
)

// lockKey locks a key for a transaction. Like a client, it repeats the request as long as the key is locked.
func lockKey(s *Server, start uint64, key string) *kvrpcpb.KeyError {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	for {
		resp := ask(ctx, s, &kvrpcpb.PessimisticLockRequest{
			StartVersion: start, ForUpdateTs: start, PrimaryLock: []byte(key), LockTtl: 60_000,
			Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: []byte(key)}},
		}).(*kvrpcpb.PessimisticLockResponse)
		switch {
		case resp.RegionError != nil:
			return &kvrpcpb.KeyError{Abort: resp.RegionError.String()}
		case len(resp.Errors) == 0:
			return nil
		case resp.Errors[0].Locked == nil:
			return resp.Errors[0]
		}
	}
}

func unlockKey(s *Server, start uint64, key string) request.Response {
	req := &kvrpcpb.PessimisticRollbackRequest{StartVersion: start, ForUpdateTs: start, Keys: [][]byte{[]byte(key)}}
	return ask(context.Background(), s, req)
}

// ask performs a request, and counts it like the gRPC methods.
func ask(ctx context.Context, s *Server, req request.Request) request.Response {
	r := newReceived(otherMethod, req)
	s.newTask(r)
	defer s.ended(r)
	return s.perform(ctx, r)
}

// Two transactions wait for each other, on one store or on two. One of them gets a deadlock error, and when
// it releases its lock, the other one continues. A store whose detector does not answer detects the deadlocks
// among its own requests.
func TestDeadlock(t *testing.T) {
	detector, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	address := strings.TrimPrefix(conn.Target(), "passthrough:///")
	find := func(context.Context) (string, error) { return address, nil }
	dial := func(address string) (*grpc.ClientConn, error) { return rpc.Dial(address, rpc.Security{}) }
	remote, _ := startServer(t, newStandalone(t, memdb.New()), Dependencies{Detector: find, Dial: dial})

	silent := listen(t)
	defer func() { require.NoError(t, silent.Close()) }()
	alone, _ := startServer(t, newStandalone(t, memdb.New()), Dependencies{
		Detector: func(context.Context) (string, error) { return silent.Addr().String(), nil },
		Dial:     dial,
	})

	start := uint64(0)
	for name, stores := range map[string][2]*Server{
		"on the detector": {detector.server, detector.server}, "on another store": {remote.server, remote.server},
		"on two stores": {detector.server, remote.server}, "without the detector": {alone.server, alone.server},
	} {
		// Each case has its own transactions and keys. The detector may still know the waits of the previous case,
		// whose survivor may hold a lock.
		start += 100
		first, second, keyA, keyB := start+10, start+20, "a "+name, "b "+name
		t.Run(name, func(t *testing.T) {
			a, b := stores[0], stores[1]
			require.Nil(t, lockKey(a, first, keyA))
			require.Nil(t, lockKey(b, second, keyB))
			type end struct {
				txn  uint64
				err  *kvrpcpb.KeyError
				held func()
			}
			ends := make(chan end, 2)
			go func() { ends <- end{first, lockKey(b, first, keyB), func() { unlockKey(a, first, keyA) }} }()
			go func() { ends <- end{second, lockKey(a, second, keyA), func() { unlockKey(b, second, keyB) }} }()

			victim := <-ends
			d, survivor := victim.err.GetDeadlock(), first+second-victim.txn
			require.NotNil(t, d, "%v", victim.err)
			require.Equal(t, survivor, d.LockTs)
			require.Len(t, d.WaitChain, 2)
			require.Equal(t, []uint64{survivor, victim.txn}, []uint64{d.WaitChain[0].Txn, d.WaitChain[1].Txn})
			require.Equal(t, d.WaitChain[0].KeyHash, d.DeadlockKeyHash)
			require.Positive(t, a.metrics.conflicts.deadlock.Load()+b.metrics.conflicts.deadlock.Load())
			victim.held()
			other := <-ends
			if other.err != nil { // otherwise it repeated its request at a moment when the key was not locked
				require.Equal(t, kvrpcpb.WriteConflict_PessimisticRetry, other.err.GetConflict().GetReason(), "%v", other.err)
			}
			other.held()
		})
	}
}

// While the detector is slow, the reports of one keyspace leave room for those of the others.
func TestReportsOfWaitsAreSharedFairly(t *testing.T) {
	d := newDeadlocks(&executor{machine: new(request.Executor)}, nil)
	d.detector.Keyspaces = func() bool { return true }
	report := func(id uint32, n int) int {
		before := len(d.news)
		for range n {
			d.offer(waitNews{lockwait.Edge{Key: keyspace.Prefix(keyspace.Txn, id)}, true})
		}
		return len(d.news) - before
	}
	require.Equal(t, maxWaitNews, report(1, 3*maxWaitNews))
	require.Equal(t, 10, report(2, 10))
	for id := range uint32(maxWaitNews) {
		report(3+id, 10)
	}
	require.Len(t, d.news, 2*maxWaitNews)
}
