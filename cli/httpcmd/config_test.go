package httpcmd

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConfiguration(t *testing.T) {
	parse := func(args ...string) (*Config, error) {
		cmd := Command()
		require.NoError(t, cmd.ParseFlags(args))
		return load("../../etc/shoal/http.toml", cmd.Flags())
	}
	c, err := parse("--addr", "127.0.0.1:1", "--cors-origins", "https://a.example,http://b.example:8080")
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:1", c.Addr)
	require.Equal(t, []string{"https://a.example", "http://b.example:8080"}, c.Security.CORSOrigins)
	for flag, want := range map[string]string{
		"--cors-origins=*": "one site", "--cors-origins=https://a.example/": "one site", "--rate-limit=-1": "rate-limit is -1",
		"--http-cert=none.pem": "http-cert-path", "--pd=here": "must be host:port",
		"--otlp-endpoint=collector:4317": "must be http://HOST:PORT", "--otlp-endpoint=http://collector": "port for gRPC",
		"--drain=-1s": "between 0s and 1h", "--drain=2562047h47m16s": "between 0s and 1h",
	} {
		_, err := parse(flag)
		require.ErrorContains(t, err, want)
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
	cmd.SetArgs([]string{"--config", file, "--log-file", logFile, "--addr", addr, "--pd", addr})
	require.ErrorContains(t, cmd.Execute(), "listen")
	logged, err := os.ReadFile(logFile)
	require.NoError(t, err)
	require.Contains(t, string(logged), "key ?.log")
}
