//go:build e2e

package ctl

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/shoaltest"
)

// notesOf runs a command that must succeed, and returns its standard error.
func notesOf(t *testing.T, line string) string {
	var out, notes bytes.Buffer
	cmd := Command()
	cmd.SetArgs(strings.Fields(line))
	cmd.SetOut(&out)
	cmd.SetErr(&notes)
	require.NoError(t, cmd.ExecuteContext(t.Context()))
	return notes.String()
}

func errorOf(t *testing.T, line string) string {
	_, err := runWith("", strings.Fields(line)...)
	require.Error(t, err, line)
	return err.Error()
}

func TestTheFirstWriteSaysThatItChoosesRawKeys(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1), shoaltest.HTTP())
	t.Setenv(endpointsVariable, c.PD())
	require.Empty(t, notesOf(t, "kv scan"))
	require.Contains(t, notesOf(t, "kv del absent"), "has made the cluster hold raw keys")
	require.Empty(t, notesOf(t, "kv put a 1"))

	const wayBack = "shoal ctl data forget"
	require.Contains(t, errorOf(t, "keyspace create shop"), wayBack)
	db, err := shoal.Open(t.Context(), []string{c.PD()}, shoal.Options{})
	require.NoError(t, err)
	defer db.Close()
	require.ErrorContains(t, db.Put(t.Context(), []byte("a"), []byte("1")), wayBack)

	gateway := strings.TrimPrefix(c.HTTP(), "http://")
	require.Contains(t, errorOf(t, "store --pd "+gateway), gateway+" is an HTTP gateway, not a scheduler")
}

func TestStoresPreselectTransactions(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.EnableTxn = true
	}).PD())
	require.Empty(t, notesOf(t, "kv del absent"))
	require.Equal(t, "the cluster holds transactional data\n", ctl(t, "data"))
}

func TestTransactionsAreChosenAgainAfterTheKindIsForgotten(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.EnableTxn = true
	}).PD())
	ctl(t, "data", "forget")
	_, _ = runWith("", "kv", "put", "a", "1") // it is refused if it still takes the cluster for unused
	require.Equal(t, "the cluster holds transactional data\n", ctl(t, "data"))
}

func TestAKeyspaceForTransactions(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, pd)
	require.Contains(t, ctl(t, "keyspace", "create", "bank", "--txn"), "transactions")
	ctl(t, "keyspace", "create", "shop")
	for _, name := range []string{"bank", "shop", ""} {
		db, err := shoal.Open(t.Context(), []string{pd}, shoal.Options{Keyspace: name})
		require.NoError(t, err)
		err = db.Put(t.Context(), []byte("report"), []byte("1"))
		require.NoError(t, db.Close())
		if name == "" {
			require.Regexp(t, `"report" cannot be used .*Options.Keyspace`, err)
		} else {
			require.NoError(t, err)
		}
	}
	require.Equal(t, "1\n", ctl(t, "kv", "get", "report", "--keyspace", "bank"))
	require.Equal(t, "2\n", ctl(t, "kv", "add", "report", "1", "--keyspace", "bank"))
	require.Contains(t, errorOf(t, "kv get other --keyspace bank"), "--txn=false selects its raw keys")
	require.Contains(t, errorOf(t, "kv get report --keyspace bank --txn=false"), "--txn selects its transactions")
	require.Contains(t, errorOf(t, "kv get report --keyspace shop"), "--txn selects its transactions")
	require.Contains(t, ctl(t, "kv", "scan", "--keyspace", "shop"), "--txn selects its transactions")
	require.Equal(t, "0\n", ctl(t, "kv", "count", "--keyspace", "shop"))
	withStderr, err := run(t, "kv", "count", "--keyspace", "shop")
	require.NoError(t, err)
	require.Contains(t, withStderr, "--txn selects its transactions")
	require.Regexp(t, `"report" cannot be used .*--keyspace`, errorOf(t, "kv put report done"))
}
