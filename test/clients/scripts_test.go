//go:build clients

package clients

import (
	"fmt"
	"testing"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"go.uber.org/zap"
)

func TestMain(m *testing.M) {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()}) // client-go's logger is global
	m.Run()
}

// checkRefusals asks for the kind of data that the cluster does not hold. Each command must fail with the
// reason: all final refusals of a command have the same form.
func checkRefusals(served *space) {
	other := *served
	other.kind = map[string]string{raw: txn, txn: raw}[served.kind]
	d := other.startDriver()
	defer d.in.Close()
	refused := func(verb string, args ...string) {
		err := retry(func() error {
			_, err := d.call(verb, args...)
			return err
		})
		require.ErrorContains(served.cluster.t, err, "holds", "%s: %s", &other, verb)
	}
	refused("batch_get", "a", "b")
	refused("scan", "a", "b")
	if other.kind == raw {
		refused("get", "a")
		refused("put", "a", "1")
		return
	}
	require.ErrorContains(served.cluster.t, d.commit("1", "a"), "holds", "%s: commit", &other)
}

// checkDeadClient leaves the locks of two transfers, one before and one after the commit of its primary key.
// The client must undo the first, and complete the second.
func checkDeadClient(b *bank) {
	t := b.cluster.t
	dead, err := txnkv.NewClient(b.cluster.Endpoints())
	require.NoError(t, err)
	defer dead.Close()
	for from, committed := range []bool{false, true} {
		to, receipt := accounts/2+from, b.key(0, fmt.Sprint("receipt-dead", from))
		transfer, err := dead.Begin()
		require.NoError(t, err)
		writes := rows{b.accounts[from]: "-1", b.accounts[to]: "1", receipt: fmt.Sprintf("%d,%d,1", from, to)}
		for key, value := range writes {
			require.NoError(t, transfer.Set([]byte(key), []byte(value)))
		}
		steps, err := transaction.TxnProbe{KVTxn: transfer}.NewCommitter(1)
		require.NoError(t, err)
		steps.SetPrimaryKey([]byte(b.accounts[from]))
		steps.SetLockTTL(1)
		require.NoError(t, steps.PrewriteAllMutations(t.Context()))
		if committed {
			ts, err := dead.GetTimestamp(t.Context())
			require.NoError(t, err)
			steps.SetCommitTS(ts)
			require.NoError(t, steps.CommitMutations(t.Context())) // only the primary key
		}
		b.record(receipt, committed)
	}
	b.checkRows(b.tellers[0].driver.must("scan", b.bounds()...))
}
