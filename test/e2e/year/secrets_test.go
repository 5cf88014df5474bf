//go:build e2e

package year

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

// secrets are the certificates and master keys. Their files keep their paths when they are replaced.
type secrets struct {
	t   *testing.T
	dir string
	// signer issues the certificates, and spare is the authority that replaces it.
	signer, spare *authority.Authority
	// previousKey is empty unless the master key is being replaced.
	masterKey, previousKey string
}

func newSecrets(t *testing.T) *secrets {
	open := func() *authority.Authority {
		a, err := authority.Open(t.TempDir())
		require.NoError(t, err)
		return a
	}
	s := &secrets{t: t, dir: t.TempDir(), signer: open(), spare: open()}
	s.masterKey = s.newKey()
	s.trust(s.signer.CA())
	s.issue(time.Now().Add(authority.Validity))
	return s
}

func (s *secrets) of(name string) rpc.Files {
	path := filepath.Join(s.dir, name)
	return rpc.Files{CA: filepath.Join(s.dir, "ca.pem"), Cert: path + ".pem", Key: path + ".key"}
}

func (s *secrets) flags(name string) []string {
	f := s.of(name)
	return []string{"--cacert", f.CA, "--cert", f.Cert, "--key", f.Key}
}

func (s *secrets) httpClient(name string) *http.Client {
	security, err := rpc.NewSecurity(s.of(name), zap.NewNop())
	require.NoError(s.t, err)
	return security.HTTPClient()
}

func (s *secrets) read(paths ...string) (all []byte) {
	for _, path := range paths {
		text, err := os.ReadFile(path)
		require.NoError(s.t, err)
		all = append(all, text...)
	}
	return all
}

// trust makes all processes accept the authorities in these files, and no others.
func (s *secrets) trust(authorities ...string) {
	require.NoError(s.t, files.Write(s.of("member").CA, s.read(authorities...), 0o600))
}

// issue replaces all certificates.
func (s *secrets) issue(end time.Time) {
	for _, name := range []string{"member", "admin", "gateway", "spool", "backup", "program", "watcher"} {
		issued, err := s.signer.IssueUntil(end, name, "127.0.0.1")
		require.NoError(s.t, err)
		require.NoError(s.t, os.Rename(issued.Key, s.of(name).Key))
		require.NoError(s.t, os.Rename(issued.Cert, s.of(name).Cert))
	}
}

// newKey returns the file of a new master key.
func (s *secrets) newKey() string {
	file := filepath.Join(s.t.TempDir(), "master.key")
	require.NoError(s.t, os.WriteFile(file, fmt.Appendf(nil, "%x\n", sha256.Sum256([]byte(file))), 0o600))
	return file
}

// config returns the end of the configuration of a store or scheduler.
func (s *secrets) config() string {
	text := fmt.Sprintf(`
[security]
member-names = ["member"]
[security.encryption]
data-encryption-method = "aes256-ctr"
data-key-rotation-period = "1m"
master-key = { type = "file", path = %q }
`, s.masterKey)
	if s.previousKey != "" {
		text += fmt.Sprintf(`previous-master-key = { type = "file", path = %q }`, s.previousKey)
	}
	return text
}
