//go:build e2e

package operating

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// Another program fills the scheduler's etcd. All servers report this, the cluster itself continues, and
// there is room again after the administrator has done what `ctl health` recommends.
func TestEtcdIsFull(t *testing.T) {
	c := process.StartGroup(t, process.Binary(t), 1, 1)
	settings := filepath.Join(c.Dir, "settings.toml")
	require.NoError(t, os.WriteFile(settings, []byte(`quota-backend-bytes = "16MiB"`), 0o600))
	c.Schedulers[0].Stop()
	c.Schedulers[0].Args = append(c.Schedulers[0].Args, "--config", settings)
	c.Schedulers[0].Start()
	c.WaitWhole()
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{"http://" + c.PD()}, Logger: zap.NewNop()})
	require.NoError(t, err)
	defer func() { _ = etcd.Close() }()

	value := string(bytes.Repeat([]byte("x"), 1<<16))
	put := func(key int) error {
		_, err := etcd.Put(t.Context(), fmt.Sprintf("other/%d", key), value)
		return err
	}
	for key, full := 0, false; !full; key++ { // unused space is used first
		if err := put(key); err != nil {
			require.ErrorIs(t, err, rpctypes.ErrNoSpace)
			full = strings.Contains(c.Run("ctl", "member", "defrag"), "still full")
		}
	}
	require.Contains(t, c.Page("/metrics"), `pd_server_etcd_state{type="noSpace"} 1`)
	require.Contains(t, c.Schedulers[0].Output(), "etcd's quota is used up")
	headline := "tcd's quota is used up on 1 of 1 schedulers"
	require.Eventually(t, func() bool {
		var overview map[string]any
		return c.Ask("/dashboard/api/overview", &overview) && bytes.Contains(fmt.Append(nil, overview), []byte(headline))
	}, patience, poll, "the page shows it")
	health := c.Run("ctl", "health")
	require.Contains(t, health, headline)
	require.Contains(t, health, "member defrag`")

	// The scheduler itself writes for timestamps, IDs and settings.
	l := newLoad(t, transactions(t, c))
	l.start(100)
	l.getsOn(500)
	c.Run("ctl", "config", "set", "leader-schedule-limit", "3")
	l.end(calm)

	_, err = etcd.Delete(t.Context(), "other/", clientv3.WithPrefix())
	require.NoError(t, err)
	require.Contains(t, c.Run("ctl", "member", "defrag"), "16MiB")
	require.NoError(t, put(0))
	require.Contains(t, c.Page("/metrics"), `pd_server_etcd_state{type="noSpace"} 0`)
}
