//go:build e2e

package bench

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/shoaltest"
)

func txnOptions(pd string) Txn {
	return Txn{
		Options:  Options{PD: pd, Clients: 4, Duration: 300 * time.Millisecond, Prefix: "t/", Seed: 1},
		Workload: Bank, ValueSize: 32, Keys: 20, Check: true,
	}
}

// TestTransactionsAddUp runs each workload with each way to lock and commit.
func TestTransactionsAddUp(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	for _, w := range []Workload{Read, Insert, ReadModifyWrite, Bank} {
		for _, pessimistic := range []bool{false, true} {
			o := txnOptions(pd)
			o.Workload, o.Pessimistic, o.AsyncCommit, o.OnePC = w, pessimistic, pessimistic, pessimistic
			o.Fair = pessimistic && w == Bank
			meets := w == ReadModifyWrite || w == Bank && !o.Fair // four clients on twenty keys
			r := untilSeen(t, &o.Options, func() (*Result, error) { return RunTxn(t.Context(), o) },
				func(r *Result) bool { return r.Of(string(w)) != nil && (!meets || len(r.Aborts) > 0) })
			require.NoError(t, r.Check.Err(), "%v: %v", w, r.Check.Listed)
			require.Positive(t, r.Check.Snapshots)
			require.Zero(t, r.Total.Errors, r.FirstError)
			if w == Insert {
				require.GreaterOrEqual(t, int64(r.Check.Keys), r.Total.Operations)
			}

			var out bytes.Buffer
			require.NoError(t, r.print(&out))
			require.Regexp(t, `check: \d+ snapshots read, the last of \d+ keys, 0 violations, 0 could not be read`, out.String())
			text, err := json.Marshal(r)
			require.NoError(t, err)
			require.Contains(t, string(text), `"workload":"txn `+string(w)+`"`)
		}
	}
}

func TestEachWorkloadRunsWithTheOwnClient(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	for _, w := range []Workload{Read, Insert, ReadModifyWrite, Bank, Add, Absent, Scan, Reverse, Queue} {
		o := txnOptions(pd)
		o.Client, o.Workload, o.Rows, o.Duration = OwnClient, w, 3, 100*time.Millisecond
		o.Check = !o.ages()
		if w == Add {
			o.Keys = 1
		}
		r := untilSeen(t, &o.Options, func() (*Result, error) { return RunTxn(t.Context(), o) },
			func(r *Result) bool { return r.Total.Operations > 0 && (w != Bank || r.Aborts["conflict"] > 0) })
		require.Zero(t, r.Total.Errors, "%v: %v", w, r.FirstError)
		require.NoError(t, r.Check.Err(), w)
	}
}

func TestTheMixedWorkloadGetsAndPuts(t *testing.T) {
	o := txnOptions(shoaltest.Start(t, shoaltest.Stores(1)).PD())
	o.Client, o.Workload, o.Rows, o.Check = OwnClient, Mixed, 1, false
	r := untilSeen(t, &o.Options, func() (*Result, error) { return RunTxn(t.Context(), o) },
		func(r *Result) bool { return r.Of("get") != nil && r.Of("put") != nil })
	require.Zero(t, r.Total.Errors, r.FirstError)
}

// TestAWrongTotalIsFound changes an amount outside of the run: once as a lost update would, and once as a
// transfer of which only one half is there.
func TestAWrongTotalIsFound(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	client, err := rawclient.OpenTxn(t.Context(), pd, rpc.Files{}, false)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	for w, amount := range map[Workload]uint64{ReadModifyWrite: opening - 1, Bank: opening + 1, Read: opening + 1} {
		o := txnOptions(pd)
		o.Workload = w
		b := &txnBench{Txn: o, store: client, limit: uint64(o.Keys)}
		require.NoError(t, b.load(t.Context()))
		a := &audit{txnBench: b}
		a.look()
		require.NoError(t, a.result.Err())
		overwrite(t, client, b, amount)
		a.look()
		require.ErrorContains(t, a.result.Err(), "the check failed: 1 violations")
		require.Contains(t, a.result.Listed[0], "snapshot 2: the total of 20 keys is ")
		require.Regexp(t, `a second read at timestamp \d+ gives \d+$`, a.result.Listed[0])
	}
}

func overwrite(t *testing.T, client *txnkv.Client, b *txnBench, amount uint64) {
	txn, err := client.Begin()
	require.NoError(t, err)
	value := make([]byte, b.ValueSize)
	stamp(value, 7, amount)
	require.NoError(t, txn.Set(b.key(7), value))
	require.NoError(t, txn.Commit(t.Context()))
}

// TestWhatIsKnownOfTheTotal covers each outcome of a commit.
func TestWhatIsKnownOfTheTotal(t *testing.T) {
	for _, tc := range []struct {
		err         error
		least, most uint64
	}{
		{nil, 1, 1},
		{errors.New("rolled back"), 0, 0},
		{errors.WithStack(tikverr.ErrResultUndetermined), 0, 1},
	} {
		var known total
		known.begin(1)
		require.EqualValues(t, 1, known.most.Load(), "it may be committed from now on")
		known.end(1, tc.err)
		require.Equal(t, tc.least, known.least.Load())
		require.Equal(t, tc.most, known.most.Load())
	}
}

func TestAbortsHaveReasons(t *testing.T) {
	conflict := func(reason kvrpcpb.WriteConflict_Reason) error {
		return errors.WithStack(tikverr.NewErrWriteConflictWithArgs(1, 2, 3, nil, reason))
	}
	for want, err := range map[string]error{
		"write conflict": conflict(kvrpcpb.WriteConflict_Optimistic),
		"lock conflict":  conflict(kvrpcpb.WriteConflict_PessimisticRetry),
		"RcCheckTs":      conflict(kvrpcpb.WriteConflict_RcCheckTs),
		"lock lost":      errors.New("tikv aborts txn: PessimisticLockNotFound: transaction 1 has lost its lock"),
		"deadlock":       errors.WithStack(&tikverr.ErrDeadlock{}),
		"rolled back":    errors.WithStack(&tikverr.ErrRetryable{Retryable: "TxnLockNotFound"}),
	} {
		require.Equal(t, want, abortReason(err))
	}
	require.Equal(t, "rolled back", abortReason(conflict(kvrpcpb.WriteConflict_SelfRolledBack)))
	for _, err := range []error{nil, tikverr.ErrResultUndetermined, errMissing} {
		require.Empty(t, abortReason(err))
	}
}

// TestRawKeysRefuseTransactions runs on a cluster that has raw keys.
func TestRawKeysRefuseTransactions(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	client, err := rawclient.Open(t.Context(), pd, rpc.Files{}, false)
	require.NoError(t, err)
	require.NoError(t, client.Put(t.Context(), []byte("k"), []byte("v")))
	require.NoError(t, client.Close())
	for _, w := range []Workload{Insert, Bank} {
		o := txnOptions(pd)
		o.Workload = w
		_, err := RunTxn(t.Context(), o)
		require.ErrorContains(t, err, "cannot load the keys")
		require.ErrorContains(t, err, "raw")
	}
}

func TestARunStaysInItsKeyspace(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	scheduler, err := pdapi.New(pd)
	require.NoError(t, err)
	_, err = scheduler.CreateKeyspace(t.Context(), "shop")
	require.NoError(t, err)
	o := txnOptions(pd)
	o.Workload, o.Keyspace = Bank, "shop"
	_, err = RunTxn(t.Context(), o)
	require.NoError(t, err)
	for name, hasKeys := range map[string]bool{"shop": true, "DEFAULT": false, "": false} {
		client, err := rawclient.OpenTxnIn(t.Context(), name, pd, rpc.Files{}, false)
		require.NoError(t, err)
		now, err := client.GetTimestamp(t.Context())
		require.NoError(t, err)
		keys, err := client.GetSnapshot(now).Iter(nil, nil)
		require.NoError(t, err)
		require.Equal(t, hasKeys, keys.Valid(), name)
		require.NoError(t, client.Close())
	}
}

func TestTxnOptionsAreChecked(t *testing.T) {
	for want, change := range map[string]func(*Txn){
		`--workload is "write"; it must be read, insert, rmw, bank, absent`: func(o *Txn) { o.Workload = Write },
		"--value-size is 15":                              func(o *Txn) { o.ValueSize = 15 },
		"--keys is 1; it must be between 2 and 100000000": func(o *Txn) { o.Keys = 1 },
		"--check cannot be used with --loaded":            func(o *Txn) { o.Check, o.Loaded, o.Workload = true, true, Insert },
		`--client is "rust"`:                              func(o *Txn) { o.Client = "rust" },
		"are options of client-go":                        func(o *Txn) { o.Client, o.OnePC = OwnClient, true },
		"--workload add needs --client shoal":             func(o *Txn) { o.Workload = Add },
		"--clients is 0":                                  func(o *Txn) { o.Clients = 0 },
		"the scheduler cannot be reached":                 func(*Txn) {},
	} {
		o := txnOptions("127.0.0.1:1")
		change(&o)
		_, err := RunTxn(t.Context(), o)
		require.ErrorContains(t, err, want)
	}
}
