package shoaltest

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"testing"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Shared is a cluster for all tests of a package, each of which takes its own keyspace. It has no faults,
// because they would hit the other tests.
type Shared struct {
	c   *local.Cluster
	dir string
}

// StartShared starts a cluster in TestMain, which must close it. It panics if the cluster does not start.
func StartShared(opts ...Option) *Shared {
	dir, err := os.MkdirTemp("", "shoaltest-")
	if err != nil {
		panic(fmt.Sprintf("shoaltest: %v", err))
	}
	c, err := start(dir, opts)
	if err != nil {
		_ = os.RemoveAll(dir) // the other error matters
		panic(fmt.Sprintf("shoaltest: the cluster does not start: %v", err))
	}
	return &Shared{c, dir}
}

// Close stops the cluster, and removes its data.
func (s *Shared) Close() {
	s.c.Close()
	_ = os.RemoveAll(s.dir) // the system cleans its temporary directory
}

// PD returns the scheduler's host:port for clients.
func (s *Shared) PD() string { return s.c.PD() }

// HTTP is like Cluster.HTTP.
func (s *Shared) HTTP() string { return s.c.HTTP() }

// Keyspace creates an empty keyspace, and returns its name. The keyspace is deleted after the test. Parallel
// tests may call it.
func (s *Shared) Keyspace(t testing.TB) string {
	t.Helper()
	return newKeyspace(t, s.PD())
}

// Keyspace is like Shared.Keyspace, for a test and its subtests. Call it before the first write outside of
// keyspaces, because that write determines that the cluster has none.
func (c *Cluster) Keyspace(t testing.TB) string {
	t.Helper()
	return newKeyspace(t, c.PD())
}

func newKeyspace(t testing.TB, pd string) string {
	t.Helper()
	name := "test-" + rand.Text()[:12]
	scheduler, err := pdapi.New(pd)
	if err == nil {
		t.Cleanup(scheduler.Close)
		_, err = scheduler.CreateKeyspace(t.Context(), name)
	}
	if err != nil {
		t.Fatalf("shoaltest: cannot create a keyspace: %v", err)
	}
	t.Cleanup(func() { // a cluster has at most 1,000 keyspaces
		for _, state := range []api.KeyspaceState{api.KeyspaceDisabled, api.KeyspaceArchived} {
			if _, err := scheduler.SetKeyspaceState(context.Background(), name, state); err != nil {
				t.Errorf("shoaltest: cannot delete keyspace %s: %v", name, err)
				return
			}
		}
	})
	return name
}
