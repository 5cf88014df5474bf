//go:build e2e

package access

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// A reader may read the past. Only an administrator may revert, and the audit log records it.
func TestRevertWithGrantsAndAnEncryptedBackup(t *testing.T) {
	c := start(t, process.Setup{Schedulers: 1, Stores: 1, StoreFlags: quickHeartbeats(t)})
	dir, key := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "key")
	ctl := func(format string, args ...any) string {
		return c.Run(strings.Fields("ctl " + fmt.Sprintf(format, args...))...)
	}
	for _, command := range []string{
		"keyspace create shop", "access grant root admin", "access grant shop write --keyspace shop", "access audit",
		"access enforce --force", "gc keep 24h", "kv put secret/1 good --keyspace shop", "backup --new-key " + key,
	} {
		ctl("%s", command)
	}
	out, err := c.Command("ctl", "backup", dir, "--crypter.key-file", key, "-o", "json").Output()
	require.NoError(t, err)
	var saved struct{ Timestamp uint64 }
	require.NoError(t, json.Unmarshal(out, &saved))
	revert := fmt.Sprintf("kv revert --keyspace shop --prefix secret/ --to %d --yes", saved.Timestamp)

	for _, from := range []string{"", " --from " + dir + " --crypter.key-file " + key} {
		ctl("kv put secret/1 bad --keyspace shop")
		said, err := c.asShop(strings.Fields(revert + from)...)
		require.Error(t, err)
		require.Contains(t, said, "admin")
		said, err = c.asShop("kv", "get", "secret/1", "--keyspace", "shop", "--at", fmt.Sprint(saved.Timestamp))
		require.NoError(t, err, said)
		require.Equal(t, "good\n", said)
		require.Contains(t, ctl("%s", revert+from), "Reverted 1 key.")
		require.Equal(t, "good\n", ctl("kv get secret/1 --keyspace shop"))
	}
	records := ctl("audit-log -o json")
	for _, want := range []string{"/gc/keep", "/reverts", fmt.Sprint(saved.Timestamp), dir} {
		require.Contains(t, records, want)
	}
	require.NotContains(t, records, fmt.Sprintf("%X", "secret/"), "records have no users' keys")
}
