//go:build e2e

package txn

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/shoal-kv/shoal/shoaltest"
)

// phases are the shorter kinds of commit that a client requests.
type phases struct{ async, one bool }

func (p phases) begin(client *txnkv.Client) (*txnkv.KVTxn, error) {
	txn, err := client.Begin()
	if err == nil {
		txn.SetEnableAsyncCommit(p.async)
		txn.SetEnable1PC(p.one)
	}
	return txn, err
}

// commit commits pairs without a second phase, and returns the commit's details. It repeats a commit that
// took so long that the client's limit for the commit timestamp had passed, because then stores use two
// phases.
func (p phases) commit(t *testing.T, ctx context.Context, client *txnkv.Client, pairs map[string]string,
) transaction.CommitterProbe {
	t.Helper()
	for {
		txn, err := p.begin(client)
		require.NoError(t, err)
		for key, value := range pairs {
			require.NoError(t, txn.Set([]byte(key), []byte(value)))
		}
		require.NoError(t, txn.Commit(ctx))
		if how := (transaction.TxnProbe{KVTxn: txn}).GetCommitter(); how.IsAsyncCommit() || how.IsOnePC() {
			return how
		}
		require.NoError(t, ctx.Err(), "every commit has two phases")
	}
}

// T7: without a second phase, the timestamps of commits have the order of the commits, also in different
// regions.
func TestCommitWithoutASecondPhase(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	write(t, client, map[string]string{"a": "0", "y": "0"})
	_, err := client.SplitRegions(ctx, [][]byte{[]byte("m")}, false, nil)
	require.NoError(t, err)
	for name, p := range map[string]phases{"async": {async: true}, "one phase": {one: true}, "both": {true, true}} {
		t.Run(name, func(t *testing.T) {
			var last uint64
			for i, keys := range [][]string{{"a", "b"}, {"x", "y"}, {"a", "x"}, {"b"}, {"y"}} {
				if len(keys) == 2 && keys[1] == "x" && !p.async {
					continue // a commit in one phase has only one region
				}
				pairs := make(map[string]string)
				for _, key := range keys {
					pairs[key] = name + strconv.Itoa(i)
				}
				how := p.commit(t, ctx, client, pairs)
				require.Equal(t, p.one && keys[len(keys)-1] != "x", how.IsOnePC(), "transaction %d", i)
				at := max(how.GetCommitTS(), how.GetOnePCCommitTS())
				require.Greater(t, at, last, "transaction %d", i)
				last = at
				require.Equal(t, pairs, read(t, client, keys...))
			}
		})
	}
}

// T7: a client dies after all keys are locked for an asynchronous commit: the transaction is committed.
func TestClientDiesAfterAsyncPrewrite(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	_, err := client.SplitRegions(ctx, [][]byte{[]byte("m")}, false, nil)
	require.NoError(t, err)
	for complete := false; !complete; { // see phases.commit
		require.NoError(t, ctx.Err())
		txn, err := phases{async: true}.begin(client)
		require.NoError(t, err)
		for _, key := range []string{"a", "z"} {
			require.NoError(t, txn.Set([]byte(key), []byte("2")))
		}
		c, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
		require.NoError(t, err)
		c.SetUseAsyncCommit()
		c.SetLockTTL(uint64(shortTTL.Milliseconds()))
		require.NoError(t, c.PrewriteAllMutations(ctx))
		c.CloseTTLManager()
		complete = c.IsAsyncCommit()
		want := map[string]string{}
		if complete {
			want = map[string]string{"a": "2", "z": "2"}
		}
		require.Equal(t, want, read(t, client, "a", "z"))
	}
}

// T8: a reader on followers sees the last commit before it, and none after it, although the leader chooses
// the timestamps of these commits.
func TestFollowersServeSnapshots(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	for i := range 30 {
		phases{one: true}.commit(t, ctx, client, map[string]string{"a": strconv.Itoa(i)})
		reader := begin(t, client)
		reader.GetSnapshot().SetReplicaRead(kv.ReplicaReadFollower)
		for range 2 {
			got, err := reader.GetSnapshot().BatchGet(ctx, [][]byte{[]byte("a")})
			require.NoError(t, err)
			require.Equal(t, strconv.Itoa(i), string(got["a"].Value), "at %d", reader.StartTS())
			phases{one: true}.commit(t, ctx, client, map[string]string{"a": "later"})
			reader.GetSnapshot().CleanCache([][]byte{[]byte("a")})
		}
	}
}

// Readers see the same total in every snapshot, whatever kind of commit the transfers between the accounts
// use.
func TestTransfersInAllPhases(t *testing.T) {
	const accounts, transfers, opening = 4, 40, 100
	client, ctx := connect(t, shoaltest.Start(t))
	key := func(i int) []byte { return []byte{byte('a' + 6*i)} }
	txn := begin(t, client)
	for i := range accounts {
		require.NoError(t, txn.Set(key(i), []byte(strconv.Itoa(opening))))
	}
	require.NoError(t, txn.Commit(ctx))
	_, err := client.SplitRegions(ctx, [][]byte{[]byte("k")}, false, nil)
	require.NoError(t, err)

	balance := func(txn *txnkv.KVTxn, i int) (int, error) {
		entry, err := txn.Get(ctx, key(i))
		if err != nil {
			return 0, err
		}
		return strconv.Atoi(string(entry.Value))
	}
	transfer := func(p phases, from, to int) error {
		txn, err := p.begin(client)
		for _, change := range []struct{ account, amount int }{{from, -1}, {to, 1}} {
			var has int
			if err == nil {
				has, err = balance(txn, change.account)
			}
			if err == nil {
				err = txn.Set(key(change.account), []byte(strconv.Itoa(has+change.amount)))
			}
		}
		if err == nil {
			err = txn.Commit(ctx)
		}
		// A transfer that waits for a whole TTL loses its own locks.
		if _, expired := errors.AsType[*tikverr.ErrRetryable](err); expired || tikverr.IsErrWriteConflict(err) {
			return nil
		}
		return err
	}
	ended, working := make(chan error, 4), 0
	for w, p := range []phases{{}, {async: true}, {one: true}, {true, true}} {
		working++
		go func() {
			var err error
			for i := 0; i < transfers && err == nil; i++ {
				err = transfer(p, (w+i)%accounts, (w+i+1+i%3)%accounts)
			}
			ended <- err
		}()
	}
	for working > 0 {
		txn, total := begin(t, client), 0
		for i := range accounts {
			has, err := balance(txn, i)
			require.NoError(t, err)
			total += has
		}
		require.Equal(t, accounts*opening, total, "at %d", txn.StartTS())
		select {
		case err := <-ended:
			require.NoError(t, err)
			working--
		default:
		}
	}
}
