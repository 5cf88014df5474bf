//go:build e2e

package playground

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A playground in one process adds and removes stores while it runs, with real stores and a real scheduler.
func TestInsideGrowsAndShrinks(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	dir := filepath.Join(t.TempDir(), "cluster")
	r := start(t, "", inside(func(o *Options) {
		o.DataDir, o.Engine = dir, ""
		o.SchedulerConfig = file(t, "[replication]\nmax-replicas = 2\n")
	}))
	pd := r.waitFor(`(?m)^ready: (\S+)$`)[1]
	client, err := pdapi.New(pd)
	require.NoError(t, err)
	stores := func() []api.Store {
		all, err := client.Stores(t.Context())
		require.NoError(t, err)
		return all
	}
	first := stores()[0].Store
	_, err = command(t, "scale-in", "--store", fmt.Sprint(first.Id))
	require.ErrorContains(t, err, "1 while need 2")
	require.ErrorContains(t, err, "scale-out")

	out, err := command(t, "scale-out", "--kv", "1")
	require.NoError(t, err, out)
	require.Contains(t, out, "store-3 is up at 127.0.0.1:")
	require.Len(t, stores(), 3)
	out, err = command(t, "display", "--at", pd)
	require.NoError(t, err)
	require.Contains(t, out, "store-3")
	require.Contains(t, out, dir)

	name := regexp.MustCompile(fmt.Sprintf(`(?m)(store-\d) .*│ %d +│$`, first.Id)).FindStringSubmatch(out)[1]
	_, err = command(t, "scale-in", "--name", "store-9")
	require.ErrorContains(t, err, "no store has the name store-9")

	out, err = command(t, "scale-in", "--name", name)
	require.NoError(t, err, out)
	require.Contains(t, out, fmt.Sprintf("store %d is the process %s", first.Id, name))
	require.Contains(t, out, "was drained")
	require.Len(t, stores(), 2)
	gone := r.waitFor(`(?m)^(store-\d) was removed`)[1]
	require.Equal(t, name, gone)
	require.NoDirExists(t, filepath.Join(dir, gone))
	regions, err := client.Regions(t.Context())
	require.NoError(t, err)
	for _, region := range regions {
		require.Len(t, region.Peers, 2)
	}
	out, err = command(t, "scale-out")
	require.NoError(t, err, out)
	require.Contains(t, out, gone+" is up", "the first free place is taken, with new data")

	_, err = command(t, "scale-in", "--store", "99")
	require.ErrorContains(t, err, "there is no store 99")
	_, err = command(t, "scale-in")
	require.ErrorContains(t, err, "--store ID")
	_, err = command(t, "scale-out", "--kv", "0")
	require.ErrorContains(t, err, "between 1 and")
	_, err = command(t, "display", "--at", "127.0.0.1:1")
	require.ErrorContains(t, err, "no playground of yours runs at 127.0.0.1:1")
	r.stop()
	http.DefaultTransport.(*http.Transport).CloseIdleConnections()
	_, err = command(t, "scale-out")
	require.ErrorContains(t, err, "no playground of yours runs; `shoal playground` starts one")
	left, err := os.ReadDir(os.TempDir())
	require.NoError(t, err)
	require.Empty(t, left, "the socket is gone, and its directory")
}
