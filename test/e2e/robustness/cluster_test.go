//go:build e2e

// Package robustness runs Shoal as users do: real processes, with the unmodified TiKV client, and kills them.
package robustness

import (
	"context"
	"net/http"
	"testing"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// TestMain silences the client's global logger. The client reads the logger's level when it gives up, so
// there must be a logger.
func TestMain(m *testing.M) {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	m.Run()
}

// mostlyWaits runs a test beside others. It is for tests that spend their time waiting for a store to count
// as lost, or for regions to move. At full size they need the whole machine.
func mostlyWaits(t *testing.T) {
	if !size.Full() {
		t.Parallel()
	}
}

// cluster adds the operations of these tests to the rig.
type cluster struct {
	*process.Cluster
	t *testing.T
	// txn is set if the cluster holds transactions.
	txn bool
}

// startCluster starts n stores, with the given flags in addition to the necessary ones.
func startCluster(t *testing.T, n int, flags ...string) *cluster {
	return &cluster{Cluster: process.StartCluster(t, process.Binary(t), n, flags...), t: t}
}

// metrics returns the page of a store, or nothing without an answer.
func (c *cluster) metrics(store int) []byte {
	page, _ := c.Request(http.MethodGet, "http://"+c.Status[store]+"/metrics", "")
	return page
}

func (c *cluster) client() *rawkv.Client {
	client, err := rawkv.NewClient(context.Background(), c.Endpoints(), config.DefaultConfig().Security)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}
