//go:build e2e

package ctl

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/test/testkit/anykey"
)

// Each key that a command prints names the same key between single quotes, in bash and in `shoal ctl shell`.
func TestPrintedKeysCanBePasted(t *testing.T) {
	term := newTerminal(t, nil)
	t.Setenv(endpointsVariable, term.pd)
	hex := func(args ...string) []string { return append(args, "--read-as", "hex") }
	named := map[string][]byte{} // by the printed word
	var written []string
	note := func(key []byte, pattern, output string) {
		t.Helper()
		match := regexp.MustCompile(pattern).FindStringSubmatch(output)
		require.NotNil(t, match, "%q in %s", key, output)
		if other, seen := named[match[1]]; seen {
			require.Equal(t, other, key, "two keys are shown as %s", match[1])
		}
		named[match[1]] = key
	}
	for seed := range 40 {
		key := anykey.Key().Example(seed)
		digits := form.Hex.Show(key)
		if slices.Contains(written, digits) {
			continue
		}
		_, err := runWith("", hex("kv", "get", digits)...)
		note(key, `there is no key '([^']*)'`, fmt.Sprint(err))
		note(key, "`[^`]* kv scan '([^']*)'", fmt.Sprint(err))

		ctl(t, hex("kv", "put", digits, "76")...)
		note(key, `(?m)┤\n│ (.*?) +│$`, ctl(t, hex("kv", "scan", digits, "--limit", "1", "--keys-only")...))
		note(key, `from '([^']*)'`, ctl(t, hex("kv", "del", "--prefix", digits, "--dry-run")...))
		note(key, `(?m)^│ key +│ (.*?) +│$`, ctl(t, hex("decode", "key", digits)...))
		_, err = runWith("", hex("kv", "add", digits)...) // the error is a store's
		if len(key) <= 100 {
			note(key, `the value of key ['"](.*)['"] is no decimal`, fmt.Sprint(err))
		}
		if written = append(written, digits); seed%10 == 0 {
			holder := func() (r shownRegion) {
				if out, err := runWith("", hex("region", "--at", digits, "-o", "json")...); err == nil {
					require.NoError(t, json.Unmarshal([]byte(out), &r))
				}
				return r
			}
			var r shownRegion
			eventually(t, "the scheduler knows the key's region", func() bool { r = holder(); return r.ID != 0 })
			ctl(t, hex("region", "split", fmt.Sprint(r.ID), digits, "--timeout", "1m")...)
			eventually(t, "the scheduler knows the split", func() bool { return bytes.Equal(holder().UserStart, key) })
			note(key, `start +│ '([^']*)'`, ctl(t, hex("region", "--at", digits)...))
		}
	}

	// One command deletes all words. A word that names another key leaves its own key behind.
	var quoted, lines []string
	var want strings.Builder
	for word, key := range named { // order-free: each has its own line
		quoted = append(quoted, "'"+word+"'")
		lines = append(lines, "kv get '"+word+"' --show-as hex -o json")
		fmt.Fprintf(&want, "{\n  \"key\": %q,\n  \"value\": \"76\",\n  \"encoding\": \"hex\"\n}\n", form.Hex.Show(key))
	}
	out, err := runWith(strings.Join(lines, "\n"), "shell")
	require.NoError(t, err)
	require.Equal(t, want.String(), out)
	ctl(t, "kv", "put", "bystander", "v")
	require.Equal(t, "OK\n", term.run("shoal ctl kv del "+strings.Join(quoted, " ")), "there is no warning")
	require.Equal(t, "1\n", ctl(t, "kv", "count"))
}

func TestTuplesAndTextsThatLookAlike(t *testing.T) {
	term := newTerminal(t, nil)
	t.Setenv(endpointsVariable, term.pd)
	for _, key := range []string{`\("t","acme")`, `\("t","acme",1)`, `\("t","acme\x00b",1)`, `\("t","acme2",1)`} {
		ctl(t, "kv", "put", key, "old")
	}
	ctl(t, "kv", "put", `("t","acme")/text`, "old")
	require.Equal(t, `warning: '("t","acme")' is read as text; the tuple is written '\("t","acme")'`+"\nOK: deleted 1 key\n",
		term.run(`shoal ctl kv del --prefix '("t","acme")'`))

	require.Contains(t, ctl(t, "kv", "scan", "--show-as", "tuple"), `│ ("t","acme2",1) `)
	for _, as := range []string{"auto", "tuple"} {
		require.JSONEq(t, `[{"key":"\\x02t\\x00\\x02acme\\x00","value":"old","encoding":"escaped"}]`,
			ctl(t, "kv", "scan", "--limit", "1", "--show-as", as, "-o", "json"))
	}
	for want, args := range map[string][]string{
		"has a backslash": {"put", `("k")`, `a\n`}, "value is empty": {"put", `("k")`, ""}, "KEY is empty": {"del", ""},
		"is no tuple": {"del", "--prefix", "t"}, "no element": {"del", "--prefix", "()"},
	} {
		_, err := runWith("", slices.Concat([]string{"kv"}, args, []string{"--read-as", "tuple"})...)
		require.ErrorContains(t, err, want)
	}

	before, err := openDB(t, term.pd).Now(t.Context())
	require.NoError(t, err)
	require.JSONEq(t, `{"ok":true,"count":2,"dry_run":true}`,
		ctl(t, "kv", "del", "--prefix", `\("t","acme")`, "--dry-run", "-o", "json"))
	require.Equal(t, "OK: deleted 2 keys\n", ctl(t, "kv", "del", "--prefix", `("t", "acme")`, "--read-as", "tuple"))
	ctl(t, "kv", "put", `\("t","acme\x00b",1)`, "new")
	out := ctl(t, "kv", "revert", "--prefix", `\("t","acme")`, "--to", fmt.Sprint(uint64(before)), "--yes")
	require.Contains(t, out, `kv revert --prefix '\("t","acme")' --to`)
	require.Contains(t, out, "Reverted 2 keys")
	require.Equal(t, "new\n", ctl(t, "kv", "get", `\("t","acme\x00b",1)`), "that is another tenant's key")
}
