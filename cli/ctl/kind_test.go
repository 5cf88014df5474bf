//go:build e2e

package ctl

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
)

func errorOf(t *testing.T, line string) string {
	_, err := runWith("", strings.Fields(line)...)
	require.Error(t, err, line)
	return err.Error()
}

func TestRawKeysAreAChoiceByName(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1), shoaltest.HTTP())
	t.Setenv(endpointsVariable, c.PD())
	ctl(t, "kv", "scan")
	ctl(t, "kv", "put", "a", "1", "--txn=false")
	ctl(t, "kv", "put", "b", "2")
	require.Equal(t, "2\n", ctl(t, "kv", "count"))

	const wayBack = "shoal ctl data forget"
	require.Contains(t, errorOf(t, "keyspace create shop"), wayBack)
	db, err := shoal.Open(t.Context(), []string{c.PD()}, shoal.Options{})
	require.NoError(t, err)
	defer db.Close()
	require.ErrorContains(t, db.Put(t.Context(), []byte("a"), []byte("1")), wayBack)

	gateway := strings.TrimPrefix(c.HTTP(), "http://")
	require.Contains(t, errorOf(t, "store --pd "+gateway), gateway+" is an HTTP gateway, not a scheduler")
}

func TestTheFirstCommandChoosesTransactions(t *testing.T) {
	for _, line := range []string{"kv put a 1", "kv add a", "region split 2 m"} {
		t.Run(line, func(t *testing.T) {
			t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1)).PD())
			ctl(t, strings.Fields(line)...)
			ctl(t, "kv", "put", "b", "1", "--txn")
			require.Equal(t, "the cluster holds transactional data\n", ctl(t, "data"))
			require.Contains(t, errorOf(t, "kv put b 2 --txn=false"), "has raw keys only in keyspaces")
		})
	}
}

func TestStoresPreselectTransactions(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.EnableTxn = true
	}).PD())
	require.Equal(t, "the cluster holds transactional data\n", ctl(t, "data"))
}

func TestTransactionsAreChosenAgainAfterTheKindIsForgotten(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.EnableTxn = true
	}).PD())
	ctl(t, "data", "forget")
	_, _ = runWith("", "kv", "put", "a", "1", "--txn=false") // it is refused if it still takes the cluster for unused
	require.Equal(t, "the cluster holds transactional data\n", ctl(t, "data"))
}

func TestCommandsFindTheKeysOfAKeyspace(t *testing.T) {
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
	ctl(t, "kv", "put", "raw", "1", "--keyspace", "bank", "--txn=false")
	require.Equal(t, "2\n", ctl(t, "kv", "get", "report", "--keyspace", "bank"), "the recorded choice decides")

	require.Contains(t, errorOf(t, "kv export - --format csv"), "whose keys the file would lack")
	require.Contains(t, errorOf(t, "kv export - --format ndjson --prefix user/"), "the range has no keys outside of keyspaces")
	require.Empty(t, ctl(t, "kv", "export", "-", "--format", "ndjson", "--outside-keyspaces"))
	require.Contains(t, ctl(t, "kv", "export", "-", "--format", "csv", "--keyspace", "shop"), "report,1")
	ctl(t, "kv", "put", "raw", "1", "--keyspace", "shop", "--txn=false")
	for _, line := range []string{"kv del --all", "kv count", "watch", "placement replicas a b 1"} {
		require.Contains(t, errorOf(t, line+" --keyspace shop"), "choose with --txn or --txn=false")
	}
	ctl(t, "kv", "del", "--all", "--keyspace", "shop", "--txn")
	require.Equal(t, "1\n", ctl(t, "kv", "get", "raw", "--keyspace", "shop"), "only raw keys are left")
	ctl(t, "kv", "del", "--all", "--keyspace", "shop")
	require.Contains(t, errorOf(t, "kv put new 1 --keyspace shop"), "choose with --txn or --txn=false")
	ctl(t, "kv", "put", "new", "1", "--keyspace", "shop", "--txn")
	require.Equal(t, "1\n", ctl(t, "kv", "get", "new", "--keyspace", "shop"), "the keyspace has changed its kind")
	ctl(t, "keyspace", "create", "empty")
	ctl(t, "kv", "put", "new", "1", "--keyspace", "empty", "--ttl", "1d")
	require.Equal(t, "1\n", ctl(t, "kv", "get", "new", "--keyspace", "empty", "--txn"), "an empty keyspace gets transactions")

	require.Contains(t, ctl(t, "keyspace", "create", "cache", "--txn=false"), "raw keys")
	ctl(t, "kv", "put", "new", "1", "--keyspace", "cache")
	require.Equal(t, "1\n", ctl(t, "kv", "get", "new", "--keyspace", "cache", "--txn=false"))
	require.Regexp(t, `"report" cannot be used .*--keyspace`, errorOf(t, "kv put report done"))
}

func TestTheDeletionOfAllKeysLeavesNoneOfTheOtherKind(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1)).PD())
	for _, c := range []struct{ name, recorded, other string }{
		{"cache", "--txn=false", "--txn"}, {"bank", "--txn", "--txn=false"},
	} {
		ctl(t, "keyspace", "create", c.name, c.recorded)
		ctl(t, "kv", "put", "a", "1", "--keyspace", c.name)
		ctl(t, "kv", "put", "b", "2", "--keyspace", c.name, c.other)
		require.Contains(t, errorOf(t, "kv del --all --keyspace "+c.name), "choose with --txn or --txn=false")
		require.Equal(t, "1\n", ctl(t, "kv", "count", "--keyspace", c.name))
		ctl(t, "kv", "del", "--all", "--keyspace", c.name, c.other)
		ctl(t, "kv", "del", "--all", "--keyspace", c.name)
		require.Equal(t, "0\n", ctl(t, "kv", "count", "--keyspace", c.name))
	}
}

// A script for raw keys must not write transactions after the keyspace's last key is gone.
func TestAnEmptiedKeyspaceDoesNotChangeItsKind(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, pd)
	_, err := apiOf(t, pd).CreateConfiguredKeyspace(t.Context(), api.NewKeyspace{Name: "old"})
	require.NoError(t, err)
	ctl(t, "kv", "put", "a", "1", "--keyspace", "old", "--txn=false")
	for _, lock := range []string{"first", "second"} {
		ctl(t, "kv", "put", lock, "process 7 on host", "--keyspace", "old", "--txn")
	}
	ctl(t, "kv", "put", "a", "2", "--keyspace", "old")
	require.Equal(t, "2\n", ctl(t, "kv", "get", "a", "--keyspace", "old", "--txn=false"), "locks are no keys")
	ctl(t, "kv", "del", "--prefix", "a", "--keyspace", "old")
	for _, line := range []string{"kv put a 3", "kv add a", "kv import - --format csv", "watch", "placement replicas a b 1"} {
		require.Regexp(t, "is empty.*choose with --txn or --txn=false", errorOf(t, line+" --keyspace old"))
	}
	require.Contains(t, errorOf(t, "kv get a --keyspace old"), "there is no key")
	ctl(t, "kv", "put", "third", "data", "--keyspace", "old", "--txn")
	ctl(t, "kv", "put", "a", "4", "--keyspace", "old")
	require.Equal(t, "4\n", ctl(t, "kv", "get", "a", "--keyspace", "old", "--txn"))

	ctl(t, "keyspace", "create", "new")
	ctl(t, "kv", "put", "a", "1", "--keyspace", "new", "--txn=false")
	require.Equal(t, "1\n", ctl(t, "kv", "get", "a", "--keyspace", "new"))
	require.Contains(t, errorOf(t, "kv put a 2 --keyspace new"), "was created without --txn=false")
}
