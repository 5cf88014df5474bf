package tester

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

// Cluster is a scheduler, its stores and a gateway, which serve one run.
type Cluster interface {
	Access() Access
	// Disturb begins an outage, and returns the function that ends it. The cluster may replace an outage that
	// it cannot have by a similar one.
	Disturb(e Event) (undo func())
	// Interpret runs a program as the package's function Interpret does. It also kills the program if
	// Program.Kill is set.
	Interpret(ctx context.Context, job Job, report func(Record), finished func()) error
	// Goroutines returns the stacks of the servers, with an empty line after each one.
	Goroutines() string
	// Err reports a server that has ended by itself, or has found a data race.
	Err() error
}

// Starter starts a Cluster that stops with the test. Its servers write their logs to a directory.
type Starter func(t testing.TB, s Shape, logs string) Cluster

// StoreConfig returns the configuration file of the stores. Reports and checks are frequent, so that a short
// run sees their effects. Elections keep their default timeout, which a busy machine seldom reaches.
func (s Shape) StoreConfig() string {
	text := `raftstore.raft-log-gc-tick-interval = "500ms"
raftstore.raft-log-gc-threshold = 50
raftstore.split-region-check-tick-interval = "300ms"
raftstore.pd-heartbeat-tick-interval = "300ms"
raftstore.pd-store-heartbeat-tick-interval = "300ms"
server.graceful-shutdown-timeout = "2s"
storage.reserve-space = "0B"
`
	if s.SmallRegions {
		text += "coprocessor.region-max-size = \"192KiB\"\ncoprocessor.region-split-size = \"128KiB\"\n"
		text += "raftstore.raft-log-gc-count-limit = 100\n"
	}
	if s.MaxKey != 0 {
		text += fmt.Sprintf("storage.max-key-size = \"%dB\"\n", s.MaxKey)
	}
	if s.SmallAnswers {
		text += "server.max-response-size = \"16MiB\"\n"
	}
	if s.MemoryLocks {
		text += "pessimistic-txn.in-memory = true\n"
	}
	return text
}

// Certificate returns the certificate of all servers and programs, or none.
func (s Shape) Certificate(t testing.TB) rpc.Files {
	if !s.TLS {
		return rpc.Files{}
	}
	ca, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := ca.Issue("tester", "127.0.0.1")
	require.NoError(t, err)
	return files
}

// NewAccess returns the Access of a cluster.
func NewAccess(pd, http string, files rpc.Files) Access {
	a := Access{PD: pd, HTTP: http}
	a.TLS.CA, a.TLS.Cert, a.TLS.Key = files.CA, files.Cert, files.Key
	return a
}

const ownerLabel = "owner"

// owned calls f. The goroutines that it starts inherit a label, by which goroutinesOf finds them among those
// of other runs.
func owned(owner string, f func()) {
	pprof.Do(context.Background(), pprof.Labels(ownerLabel, owner), func(context.Context) { f() })
}

func goroutinesOf(owner string) string {
	var all bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&all, 1)
	return stacksWith(all.String(), `"`+ownerLabel+`":"`+owner+`"`)
}

// stacksWith returns the stacks that contain one of some texts.
func stacksWith(stacks string, texts ...string) string {
	var found strings.Builder
	for stack := range strings.SplitAfterSeq(stacks, "\n\n") {
		for _, text := range texts {
			if strings.Contains(stack, text) {
				found.WriteString(stack)
				break
			}
		}
	}
	return found.String()
}

func save(dir, name string, data []byte) { _ = os.WriteFile(filepath.Join(dir, name), data, 0o600) }
