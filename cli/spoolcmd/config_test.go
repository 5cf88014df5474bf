package spoolcmd

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExtremeSettings(t *testing.T) {
	for flag, want := range map[string]string{
		"--pd=":                    "must be host:port",
		"--pd=scheduler":           "must be host:port",
		"--pd=a:2379,":             "must be host:port",
		"--pd=a:2379,http://b:1":   "",
		"--max-size=1023KiB":       "at least 1MiB",
		"--max-size=1000PiB":       "",
		"--max-age=-1s":            "at least 1ms",
		"--max-age=2562047h":       "",
		"--write-timeout=0":        "at least 1ms",
		"--retry-interval=0":       "at least 1ms",
		"--retry-interval=1h":      "", // above retry-max-interval
		"--batch-size=65MiB":       "between 1KiB and 64MiB",
		"--retry-concurrency=0":    "between 1 and 1000",
		"--retry-concurrency=1000": "",
	} {
		cmd := Command()
		require.NoError(t, cmd.ParseFlags([]string{flag}))
		if _, err := load("", cmd.Flags()); want == "" {
			require.NoError(t, err, flag)
		} else {
			require.ErrorContains(t, err, want, flag)
		}
	}
}

// The process logs its settings, one of which looks like a key, and then ends because its port is taken.
func TestTheLogIsRedacted(t *testing.T) {
	taken := httptest.NewServer(http.NotFoundHandler())
	defer taken.Close()
	addr := taken.Listener.Addr().String()
	file, logFile := filepath.Join(t.TempDir(), "config.toml"), filepath.Join(t.TempDir(), "key 6162.log")
	require.NoError(t, os.WriteFile(file, []byte("[security]\n"), 0o600))
	cmd := Command()
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs([]string{"--config", file, "--log-file", logFile, "--addr", addr, "--pd", addr, "--data-dir", t.TempDir()})
	require.ErrorContains(t, cmd.Execute(), "listen")
	logged, err := os.ReadFile(logFile)
	require.NoError(t, err)
	require.Contains(t, string(logged), "key ?.log")
}
