package server

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
)

// Ticket 9 waits while three older tickets have the turn. None of its requests is slow by itself.
func TestEachObserverSeesAWaitForAHotKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		g, conn := startInBubble(t, newStandalone(t, memdb.New()), Dependencies{Logger: zap.New(core)})
		s, holder, waiter := g.server, newBatchClient(t, conn), newBatchClient(t, conn)
		s.SetSlow(time.Second)
		holder.ask(queueCmd(1, atomicpb.Wait))
		go func() {
			for answer := atomicpb.NotYet; answer == atomicpb.NotYet; {
				answer = atomicpb.DecodeQueueAnswer(waiter.ask(queueCmd(9, atomicpb.Wait))[1].GetRawCoprocessor().Data)
			}
		}()
		const turn = request.QueueTimeout * 4 / 5
		for ticket := uint64(1); ticket < 3; ticket++ {
			time.Sleep(turn)
			require.EqualValues(t, 1, s.metrics.conflicts.waiting.Load())
			holder.ask(queueCmd(ticket+1, atomicpb.Wait), queueCmd(ticket, atomicpb.Leave))
		}
		time.Sleep(turn)
		holder.ask(queueCmd(3, atomicpb.Leave))
		synctest.Wait()
		require.Zero(t, s.metrics.conflicts.waiting.Load())

		a := s.Activity()
		require.Len(t, a.Contended, 1)
		require.Equal(t, "stock", string(a.Contended[0].Key))
		require.EqualValues(t, 1, a.Contended[0].Waits)
		require.InDelta(t, 3*turn, a.Contended[0].Waited, float64(turn/10))
		require.Zero(t, a.Writes, "the chart of latencies")
		require.Zero(t, a.Clients[0].Writes, "top")
		require.Equal(t, "waiting for a hot key", a.Slow[0].Cause)
		require.Equal(t, 1, logs.FilterField(zap.String("waited for", "its turn at key 73746F636B")).Len())
		require.Empty(t, s.Activity().Contended, "each heartbeat has only new counts")
	})
}

func TestConflictsAndLocksCountForTheirKeys(t *testing.T) {
	g, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	c, kv := newBatchClient(t, conn), tikvpb.NewTikvClient(conn)
	c.ask(prewriteCmd("changed", 20), prewriteCmd("locked", 22))
	c.ask(commitCmd("changed", 20, 21))
	require.Empty(t, g.server.Activity().Contended)

	c.ask(prewriteCmd("changed", 10))
	read := [][]byte{[]byte("calm"), []byte("changed")}
	_, err := kv.RawCoprocessor(t.Context(), atomicOf(atomicpb.Request{Start: 11, ReadAt: 11, CommitAt: 25, Keys: read}))
	require.NoError(t, err)
	require.EqualValues(t, 1, g.server.metrics.commands[kvValidate].Load())
	_, err = kv.KvGet(t.Context(), &kvrpcpb.GetRequest{Key: []byte("locked"), Version: 30})
	require.NoError(t, err)

	var got []string
	for _, k := range g.server.Activity().Contended {
		got = append(got, fmt.Sprintf("%s: %d conflicts, %d waits", k.Key, k.Conflicts, k.Waits))
	}
	require.ElementsMatch(t, []string{"changed: 2 conflicts, 0 waits", "locked: 0 conflicts, 1 waits"}, got)
}

func TestManyKeysDoNotDisplaceAHotKey(t *testing.T) {
	var c contention
	plain := newReceived(kvGet, &kvrpcpb.GetRequest{})
	tenant := newReceived(kvGet, &kvrpcpb.GetRequest{Context: &kvrpcpb.Context{ApiVersion: keyspace.V2}})
	hot, one := bytes.Repeat([]byte("z"), 1000), registration.ContendedKey{Conflicts: 1}
	for i := range 10_000 {
		c.add(plain, fmt.Append(nil, i), one)
		if i%100 == 0 {
			c.add(tenant, append(keyspace.Prefix(keyspace.Txn, 7), hot...), one)
		}
	}
	require.LessOrEqual(t, c.keys.Len(), trackedKeys)
	worst := c.take()
	require.Len(t, worst, registration.MaxContended)
	want := registration.ContendedKey{
		Keyspace: 7, Key: hot[:registration.MaxContendedKey], Truncated: true, Conflicts: 100,
	}
	require.Equal(t, want, worst[0])
	require.EqualValues(t, usage.NoKeyspace, worst[1].Keyspace)
}
