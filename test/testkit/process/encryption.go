package process

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
)

// eachFile visits the files below a directory of running or stopped processes.
func eachFile(t testing.TB, dir string, visit func(name string, content []byte)) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && entry.Type().IsRegular() {
			if content, err = os.ReadFile(path); err == nil {
				visit(strings.TrimPrefix(path, dir+"/"), content)
			}
		}
		if os.IsNotExist(err) {
			return nil // removed meanwhile
		}
		return err
	}))
}

// Marked returns the files below a directory that contain a mark: as it is, in hexadecimal digits, or at the
// beginning of base64.
func Marked(t testing.TB, dir, mark string) (names []string) {
	digits := hex.EncodeToString([]byte(mark))
	encoded := base64.StdEncoding.EncodeToString([]byte(mark[:len(mark)/3*3]))
	forms := []string{mark, digits, strings.ToUpper(digits), encoded}
	eachFile(t, dir, func(name string, content []byte) {
		if slices.ContainsFunc(forms, func(form string) bool { return bytes.Contains(content, []byte(form)) }) {
			names = append(names, name)
		}
	})
	return names
}

// Hashes returns the hash of each file below a directory.
func Hashes(t testing.TB, dir string) map[string][sha256.Size]byte {
	hashes := make(map[string][sha256.Size]byte)
	eachFile(t, dir, func(name string, content []byte) { hashes[name] = sha256.Sum256(content) })
	return hashes
}

// Encryption is a row of `shoal ctl store encryption`.
type Encryption struct {
	registration.Encryption
	Scheduler string
	Percent   int
}

// WaitEncrypted waits until all members have one method and one master key, other than the fingerprint
// before, and all their data follows these settings.
func (c *Cluster) WaitEncrypted(method, before string) (members []Encryption) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		out, err := c.Command("ctl", "store", "encryption", "-o", "json").Output()
		members = nil
		if err != nil || json.Unmarshal(out, &members) != nil || len(members) != len(c.Processes()) {
			return false
		}
		return !slices.ContainsFunc(members, func(m Encryption) bool {
			return m.Percent < 100 || m.Method != method ||
				m.On() && (m.MasterKey == before || m.MasterKey != members[0].MasterKey)
		})
	}, 2*time.Minute, 500*time.Millisecond, "all data follows the settings of encryption")
	return members
}
