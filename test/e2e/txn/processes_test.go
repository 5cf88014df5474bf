//go:build e2e

package txn

import (
	"context"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// TestOnProcesses runs scenarios on one cluster of real processes. Each scenario has its own keys.
func TestOnProcesses(t *testing.T) {
	if flag.NArg() > 0 {
		dyingClient(t)
		return
	}
	c := process.StartCluster(t, process.Binary(t), 3)
	for _, scenario := range []struct {
		name string
		run  func(*testing.T, *process.Cluster)
	}{
		{"IteratorsOverRegions", iteratorsOverRegions},
		{"StaleReads", staleReads},
		{"LocksAreResolvedOverASplit", locksAreResolvedOverASplit},
		{"TransactionsInADeadlock", transactionsInADeadlock},
		{"LocksTellWhatIsThere", locksTellWhatIsThere},
		{"AReaderPushesACommit", aReaderPushesACommit},
		{"ASecondaryWithoutItsPrimary", aSecondaryWithoutItsPrimary},
		{"ALargeTransactionOfAKilledClient", aLargeTransactionOfAKilledClient},
		{"ACommitWithoutAnAnswer", aCommitWithoutAnAnswer},
		{"GroupsWithoutTheScheduler", groupsWithoutTheScheduler},
	} {
		t.Run(scenario.name, func(t *testing.T) { scenario.run(t, c) })
	}
}

// Regions split while a reader resolves the many locks of a dead client's transaction.
func locksAreResolvedOverASplit(t *testing.T, c *process.Cluster) {
	client, ctx := connect(t, c)
	name := func(i int) string { return fmt.Sprintf("split/%03d", i) }
	for round := range 4 {
		pairs := map[string]string{}
		for i := range 400 {
			pairs[name(i)] = fmt.Sprint("round ", round)
		}
		die(t, client, true, pairs)
		split := make(chan error, 1)
		go func() {
			_, err := client.SplitRegions(ctx, [][]byte{[]byte(name(80*round + 40)), []byte(name(80*round + 80))}, false, nil)
			split <- err
		}()
		it, err := begin(t, client).Iter([]byte(name(0)), []byte("split0"))
		require.NoError(t, err)
		found := map[string]string{}
		for ; it.Valid(); err = it.Next() {
			require.NoError(t, err)
			found[string(it.Key())] = string(it.Value())
		}
		it.Close()
		require.Equal(t, pairs, found)
		require.NoError(t, <-split)
	}
}

// prewritten returns a transaction that has locked its keys, and is neither committed nor abandoned.
func prewritten(t *testing.T, client *txnkv.Client, pairs map[string]string) transaction.CommitterProbe {
	t.Helper()
	txn := begin(t, client)
	for key, value := range pairs {
		require.NoError(t, txn.Set([]byte(key), []byte(value)))
	}
	c, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
	require.NoError(t, err)
	c.SetLockTTL(uint64(patience.Milliseconds()))
	require.NoError(t, c.PrewriteAllMutations(context.Background()))
	return c
}

// A reader does not wait for a transaction that is going to commit: it moves the commit above its own
// timestamp. A read of the newest value of the primary key does not even need that.
func aReaderPushesACommit(t *testing.T, c *process.Cluster) {
	client, ctx := connect(t, c)
	write(t, client, map[string]string{"push/a": "1", "push/b": "1"})
	writer := prewritten(t, client, map[string]string{"push/a": "2", "push/b": "2"})
	early, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	reader := begin(t, client)
	for _, key := range []string{"push/a", "push/b"} {
		got, err := reader.Get(ctx, []byte(key))
		require.NoError(t, err)
		require.Equal(t, "1", string(got.Value))
	}
	got, err := client.GetSnapshot(math.MaxUint64).Get(ctx, writer.GetPrimaryKey())
	require.NoError(t, err)
	require.Equal(t, "1", string(got.Value))

	writer.SetCommitTS(early)
	require.NoError(t, writer.CommitMutations(ctx))
	require.Greater(t, writer.GetCommitTS(), reader.StartTS())
	require.Equal(t, map[string]string{"push/a": "2", "push/b": "2"}, read(t, client, "push/a", "push/b"))
	got, err = begin(t, client).Get(ctx, []byte("push/a"))
	require.NoError(t, err)
	require.Equal(t, "2", string(got.Value))
}

// T3: a secondary key is locked, but its primary key is not locked yet. Readers wait until the lock has
// expired, and then roll the transaction back. Its later requests change nothing.
func aSecondaryWithoutItsPrimary(t *testing.T, c *process.Cluster) {
	client, ctx := connect(t, c)
	write(t, client, map[string]string{"late/a": "1", "late/b": "1"})
	txn := begin(t, client)
	for _, key := range []string{"late/a", "late/b"} {
		require.NoError(t, txn.Set([]byte(key), []byte("2")))
	}
	late, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
	require.NoError(t, err)
	late.SetLockTTL(uint64(shortTTL.Milliseconds()))
	secondary := []byte("late/b")
	if string(late.GetPrimaryKey()) == string(secondary) {
		secondary = []byte("late/a")
	}
	require.NoError(t, late.PrewriteMutations(ctx, late.MutationsOfKeys([][]byte{secondary})))
	require.Equal(t, map[string]string{"late/a": "1", "late/b": "1"}, read(t, client, "late/a", "late/b"))
	err = late.PrewriteMutations(ctx, late.MutationsOfKeys([][]byte{late.GetPrimaryKey()}))
	require.True(t, tikverr.IsErrWriteConflict(err), "%v", err)
	require.Equal(t, map[string]string{"late/a": "1", "late/b": "1"}, read(t, client, "late/a", "late/b"))
}

// These constants define a large transaction: 50 MiB in approximately 800 requests to several regions.
const (
	largeKeys  = 800
	largeValue = 64 << 10
	largeTTL   = 3 * time.Second
	allLocked  = "all keys are locked"
)

func largeKey(i int) []byte { return fmt.Appendf(nil, "large/%03d", i) }

// The client of a large transaction is killed, before or after the commit of its primary key. Readers see all
// changes or none, and do not wait. Writers continue after the locks have expired.
func aLargeTransactionOfAKilledClient(t *testing.T, c *process.Cluster) {
	client, ctx := connect(t, c)
	_, err := client.SplitRegions(ctx, [][]byte{largeKey(0), largeKey(200), largeKey(400), largeKey(600)}, false, nil)
	require.NoError(t, err)
	for _, committed := range []bool{false, true} {
		dying := process.Start(t, filepath.Join(t.TempDir(), "client.log"), os.Args[0], "-test.run=^TestOnProcesses$",
			c.PD(), fmt.Sprint(committed))
		require.Eventually(t, func() bool { return strings.Contains(dying.Output(), allLocked) }, patience,
			10*time.Millisecond)
		dying.Kill()
		killed := time.Now()
		it, err := begin(t, client).Iter(largeKey(0), largeKey(largeKeys))
		require.NoError(t, err)
		found := 0
		for ; it.Valid(); err = it.Next() {
			require.NoError(t, err)
			require.Len(t, it.Value(), largeValue)
			found++
		}
		it.Close()
		if committed {
			require.Equal(t, largeKeys, found)
		} else {
			require.Zero(t, found)
		}
		reading := time.Since(killed)
		writer := begin(t, client)
		require.NoError(t, writer.Delete(largeKey(largeKeys/2)))
		require.NoError(t, writer.Commit(ctx))
		writing := time.Since(killed)
		t.Logf("committed: %v; reader done after %v, writer after %v", committed, reading, writing)
		require.Less(t, writing, largeTTL+10*time.Second)
	}
}

// dyingClient runs in the child process that the scenario above kills.
func dyingClient(t *testing.T) {
	transaction.ManagedLockTTL = uint64(largeTTL.Milliseconds())
	client, ctx := connect(t, address(flag.Arg(0)))
	txn := begin(t, client)
	value := make([]byte, largeValue)
	for i := range largeKeys {
		require.NoError(t, txn.Set(largeKey(i), value))
	}
	c, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
	require.NoError(t, err)
	require.NoError(t, c.PrewriteAllMutations(ctx))
	if flag.Arg(1) == "true" {
		commitKey(t, client, c.GetStartTS(), c.GetPrimaryKey())
	}
	fmt.Println(allLocked)
	<-ctx.Done()
}

// address is the scheduler's host:port in a cluster that another process has started.
type address string

// PD returns the address.
func (a address) PD() string { return string(a) }

// T10: the store that commits the primary key is killed, and the request or its answer is lost. The client
// reports that the transaction is committed, or that the outcome is unknown, but never that it failed.
func aCommitWithoutAnAnswer(t *testing.T, c *process.Cluster) {
	client, ctx := connect(t, c)
	for round, sent := range []bool{true, false, true} {
		want := map[string]string{"answer/a": fmt.Sprint(round), "answer/b": fmt.Sprint(round)}
		txn := begin(t, client)
		for key, value := range want {
			require.NoError(t, txn.Set([]byte(key), []byte(value)))
		}
		var killed *process.Process
		txn.SetRPCInterceptor(interceptor.NewRPCInterceptor("lose", func(next interceptor.RPCInterceptorFunc,
		) interceptor.RPCInterceptorFunc {
			return func(target string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
				if req.Type != tikvrpc.CmdCommit || killed != nil {
					return next(target, req)
				}
				if sent {
					_, err := next(target, req)
					require.NoError(t, err)
				}
				killed = c.Stores[slices.Index(c.Addrs, target)]
				killed.Kill()
				return nil, status.Error(codes.Unavailable, "the connection is gone")
			}
		}))
		err := txn.Commit(ctx)
		killed.Start()
		if !tikverr.IsErrorUndetermined(err) {
			require.NoError(t, err)
		}
		if err == nil || sent {
			require.Equal(t, want, read(t, client, "answer/a", "answer/b"))
		}
		c.WaitWhole()
	}
}
