//go:build e2e

package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// withKeyspaces is the setup of the cluster that fillKeyspaces fills. Grants need certificates.
var withKeyspaces = setup{storeFlags: []string{"--config", "testdata/keyspaces.toml"}, tls: true}

// spaces are the flags of `shoal ctl kv` for each set of keys that fillKeyspaces writes and leaves readable.
// The commands have --txn=false before these flags, so those without --txn select raw keys.
var spaces = []string{
	"--keyspace DEFAULT", "--keyspace bank", "--keyspace bank --txn", "--keyspace shop", "--keyspace shop --txn", "--txn",
}

// fillKeyspaces writes raw keys and transactions to several keyspaces, disables one, and enforces grants.
// Some large values reach blob files, and later ones stay in the logs.
func (c *cluster) fillKeyspaces(bin string) {
	run := c.runner(bin)
	words := func(format string, args ...any) { run(strings.Fields(fmt.Sprintf(format, args...))...) }
	c.configure(run)
	for _, name := range []string{"shop", "bank", "closed"} {
		run("keyspace", "create", name)
	}
	c.WaitWhole()
	load := func(space, prefix string, rows, repeat int) {
		var text strings.Builder
		for i := range rows {
			value := strings.Repeat(fmt.Sprintf("%s%d of %s;", prefix, i, space), repeat)
			fmt.Fprintf(&text, "{\"key\": \"%s%02d\", \"value\": %q}\n", prefix, i, value)
		}
		file := filepath.Join(c.t.TempDir(), "rows.ndjson")
		require.NoError(c.t, os.WriteFile(file, []byte(text.String()), 0o600))
		words("kv import --txn=false %s %s", file, space)
	}
	for _, space := range spaces {
		load(space, "a/", 5, 1)
		words("kv del --txn=false a/03 %s", space)
	}
	load("--keyspace shop --txn", "blob/", 4, 200)
	load("--keyspace shop", "img/", 48, 4000)
	for i := range c.Stores {
		c.wait("the store has a blob file", func() bool {
			blobs, _ := filepath.Glob(filepath.Join(c.StoreDir(i), "*", "*.blob"))
			return len(blobs) > 0
		})
	}
	words("kv put expires later --ttl 2000000h --keyspace shop --txn=false")
	words("kv put kept meanwhile --keyspace closed --txn=false")
	words("keyspace disable closed")
	words("access grant root admin")
	words("access grant shop write --keyspace shop")
	words("access grant shop read --keyspace bank --prefix a/")
	words("access audit")
	words("access enforce")
	c.waitRefused(bin)

	c.Stores[2].Kill() // it must catch up after its next start
	load("--keyspace shop", "img/", 3, 300)
	load("--keyspace bank --txn", "b/", 3, 1)
}

// waitRefused waits until the certificate "shop" is refused a write that its grants do not allow. The write
// changes nothing if it is served.
func (c *cluster) waitRefused(bin string) {
	c.wait("the grants are enforced", func() bool {
		_, err := c.ctlAs("shop", bin, "kv", "del", "a/03", "--keyspace", "bank")
		return err != nil && strings.Contains(err.Error(), "certificate 'shop' may not write")
	})
}

// describeKeyspaces lists the keyspaces, the grants, and every key that can be read.
func (c *cluster) describeKeyspaces() string {
	var w strings.Builder
	var keyspaces []struct {
		ID      uint32
		Name    string
		State   string
		Created int64 `json:"created_at"`
	}
	c.ctlJSON(&keyspaces, "keyspace", "list")
	for _, k := range keyspaces {
		fmt.Fprintf(&w, "keyspace %+v\n", k)
	}
	var access struct {
		Mode   string
		Grants []map[string]any
	}
	c.ctlJSON(&access, "access", "list")
	fmt.Fprintf(&w, "grants are %s\n", access.Mode)
	for _, g := range access.Grants {
		fmt.Fprintf(&w, "grant %v\n", g)
	}
	for _, space := range spaces {
		fmt.Fprintf(&w, "keys of %s\n%s", space, c.export(strings.Fields("--txn=false "+space)...))
	}
	for _, key := range []string{"a/00", "expires"} {
		var ttl struct {
			Seconds uint64 `json:"ttl_seconds"`
		}
		c.ctlJSON(&ttl, "kv", "ttl", key, "--keyspace", "shop", "--txn=false")
		fmt.Fprintf(&w, "%q expires in %d centuries\n", key, (ttl.Seconds+century/2)/century)
	}
	return w.String()
}

const century = 100 * 365 * 86400

// useKeyspaces checks that the stores follow the grants and the states of the keyspaces.
func (c *cluster) useKeyspaces() {
	bin := c.Scheduler.Bin
	c.waitRefused(bin)
	_, err := c.ctlAs("shop", bin, "kv", "put", "new", "value", "--keyspace", "shop", "--txn=false")
	require.NoError(c.t, err)
	out, err := c.ctlAs("shop", bin, "kv", "get", "a/01", "--keyspace", "bank")
	require.NoError(c.t, err)
	require.Equal(c.t, "a/1 of --keyspace bank;\n", out)

	_, err = c.ctl(bin, "kv", "get", "kept", "--keyspace", "closed")
	require.ErrorContains(c.t, err, "disabled")
	c.runner(bin)("keyspace", "enable", "closed")
	c.wait("the keyspace has kept its key", func() bool {
		out, _ := c.ctl(bin, "kv", "get", "kept", "--keyspace", "closed")
		return out == "meanwhile\n"
	})
}

// export lists the keys that flags of `shoal ctl kv` select.
func (c *cluster) export(flags ...string) string {
	args := []string{"kv", "export", "-", "--format", "ndjson"}
	if slices.Contains(flags, "--txn") && !slices.Contains(flags, "--keyspace") {
		args = append(args, "--start", `\x00`) // beside keyspaces, an export needs a range; all releases have this flag
	}
	out, err := c.ctl(c.Scheduler.Bin, append(args, flags...)...)
	require.NoError(c.t, err)
	return listRows(c.t, out)
}

// listRows lists the rows of an export or of a spool's losers, with checksums in place of long values.
func listRows(t *testing.T, ndjson string) string {
	var w strings.Builder
	for in := json.NewDecoder(strings.NewReader(ndjson)); in.More(); {
		var row struct{ Key, Value string }
		require.NoError(t, in.Decode(&row))
		fmt.Fprintf(&w, "%q = %s\n", row.Key, brief([]byte(row.Value)))
	}
	return w.String()
}
