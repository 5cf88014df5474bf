//go:build e2e

package replicatest_test

import (
	"bytes"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica/replicatest"
)

// wrongVariable names the machine that a child process tests.
const wrongVariable = "WRONG_MACHINE"

func TestWrongMachinesAreFound(t *testing.T) {
	if name := os.Getenv(wrongVariable); name != "" {
		replicatest.Run(t, replicatest.Test{New: wrong[name].machine, Command: word})
		return
	}
	for name, w := range wrong {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestWrongMachinesAreFound$")
			cmd.Env = append(os.Environ(), wrongVariable+"="+name)
			out, err := cmd.CombinedOutput()
			require.Error(t, err, "%s", out)
			require.Contains(t, string(out), w.kind)
			require.True(t, bytes.Contains(out, []byte("REPLICATEST_SEED=")), "%s", out)
		})
	}
}
