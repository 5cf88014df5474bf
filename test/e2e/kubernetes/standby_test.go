//go:build e2e && linux

package kubernetes

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// The two sites have their own networks and certificates. A volume that both services mount is the bucket.
func TestStandbyPods(t *testing.T) {
	need(t, "kubectl", "ip")
	source, standby := newCluster(t), newCluster(t)
	follower := standby.pod("shoal-standby", 0)
	require.NoError(t, os.MkdirAll(filepath.Dir(follower.path("tmp")), 0o755))
	require.NoError(t, os.MkdirAll(source.service.path("tmp"), 0o755))
	require.NoError(t, os.Symlink(source.service.path("tmp"), follower.path("tmp")))
	standby.service = follower

	for _, p := range source.all() {
		p.start()
	}
	source.settle("the source is ready")
	source.must("access", "grant", "admin", "admin")
	source.must("access", "audit")
	source.must("access", "enforce")
	follows := func(key string) {
		source.must("kv", "put", "--txn", key, "paid")
		standby.await("the standby has "+key, standby.all(), func() bool {
			out, _ := standby.ctl("kv", "get", key)
			return strings.Contains(out, "paid")
		})
	}
	for _, p := range standby.all() {
		p.start()
	}
	follows("orders/1")
	follower.stop(syscall.SIGTERM)
	follower.start()
	follows("orders/2")

	for _, p := range source.all() {
		p.stop(syscall.SIGKILL)
	}
	out, err := follower.exec("/shoal", "ctl", "promote")
	require.NoError(t, err)
	require.Contains(t, out, "accepts writes")
	require.True(t, follower.ready(), "the follower's end would have killed the promotion")
	standby.must("kv", "put", "orders/3", "paid")
}
