//go:build e2e

package replica_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The first program of the documentation runs as printed, but for the addresses.
func TestFirstProgram(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/library/replica.md")
	require.NoError(t, err)
	_, program, _ := strings.Cut(string(page), "```go\n")
	program, _, _ = strings.Cut(program, "```")
	dir, addrs := t.TempDir(), addresses(t, 3)
	for i, addr := range addrs {
		program = strings.Replace(program, fmt.Sprintf("10.0.0.%d:7000", i+1), addr, 1)
	}
	source, binary := filepath.Join(dir, "main.go"), filepath.Join(dir, "program")
	require.NoError(t, os.WriteFile(source, []byte(program), 0o600))
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", binary, source).CombinedOutput()
	require.NoError(t, err, "%s", out)
	printed := make(chan string)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, addr := range addrs {
		cmd := exec.CommandContext(ctx, binary, addr)
		cmd.Dir = filepath.Join(dir, addr)
		require.NoError(t, os.Mkdir(cmd.Dir, 0o700))
		go func() {
			out, _ := cmd.Output()
			printed <- string(out)
		}()
	}
	first, second := <-printed, <-printed
	require.Regexp(t, "^[123] <nil>\n$", first)
	require.Regexp(t, "^[123] <nil>\n$", second)
	require.NotEqual(t, first, second)
	cancel() // the third one may wait for another host
	<-printed
}
