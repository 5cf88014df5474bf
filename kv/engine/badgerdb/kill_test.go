//go:build badger && e2e

package badgerdb_test

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/badgerdb"
	"github.com/shoal-kv/shoal/kv/engine/enginetest"
)

const childEnv = "SHOAL_TEST_BADGER_CHILD" // if set, this process is the child and uses this directory

// The options make the engine rotate its log and flush memtables very often, so that kills meet both.
func TestKilledProcess(t *testing.T) {
	enginetest.RunKill(t, enginetest.KillHarness{Kills: 5, Batches: 2000, Open: func(dir string) (engine.Engine, error) {
		o := durable(dir)
		o.MemTableBytes, o.LogFileBytes = 1<<20, 1<<20
		return badgerdb.Open(o)
	}})
}

func child(dir, test string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], "-test.run=^"+test+"$", "-test.timeout=60s")
	cmd.Env = append(os.Environ(), childEnv+"="+dir)
	return cmd
}

// S22: badger hides that its log cannot be written. The engine acknowledges nothing after that, and is
// poisoned. The child limits the size of its files.
func TestFullDiskPoisons(t *testing.T) {
	if dir := os.Getenv(childEnv); dir != "" {
		fullDiskChild(t, dir)
		return
	}
	dir := t.TempDir()
	out, err := child(dir, "TestFullDiskPoisons").CombinedOutput()
	require.NoError(t, err, "%s", out)
	acked := strings.Count(string(out), "acked")
	require.Positive(t, acked)
	db, err := badgerdb.Open(durable(dir))
	require.NoError(t, err)
	require.GreaterOrEqual(t, count(t, db), acked)
	require.NoError(t, db.Close())
}

func fullDiskChild(t *testing.T, dir string) {
	signal.Ignore(syscall.SIGXFSZ)
	fatal := make(chan error, 1)
	opts := durable(dir)
	opts.OnFatal = func(err error) { fatal <- err }
	db, err := badgerdb.Open(opts)
	require.NoError(t, err)
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit))
	limit.Cur = 1 << 20
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit))
	for i := 0; err == nil; i++ {
		require.Less(t, i, 1000, "2 MiB were written")
		if err = put(db, fmt.Sprint(i), make([]byte, 2000)); err == nil {
			fmt.Fprintln(os.Stdout, "acked")
		}
	}
	var poisoned *engine.PoisonedError
	require.ErrorAs(t, err, &poisoned)
	require.ErrorContains(t, <-fatal, "the log could not be written")
	require.ErrorAs(t, put(db, "later", nil), &poisoned)
	require.ErrorAs(t, db.Sync(), &poisoned)
	require.ErrorAs(t, db.Checkpoint(t.TempDir()+"/c"), &poisoned)
	require.ErrorAs(t, db.Close(), &poisoned)
}
