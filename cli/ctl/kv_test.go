//go:build e2e

package ctl

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"go.uber.org/zap"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/connect"
)

func init() {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()}) // client-go's logger is global
}

// TestKV runs the commands against a cluster.
func TestKV(t *testing.T) {
	cluster := shoaltest.Start(t, shoaltest.Stores(1))
	pd := cluster.PD()
	t.Setenv(endpointsVariable, pd)
	client, err := rawkv.NewClient(t.Context(), []string{pd}, config.DefaultConfig().Security)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	require.NoError(t, client.Delete(t.Context(), []byte("absent")), "this first write chooses raw keys")
	c := kvCluster{client}
	t.Run("Forms", c.forms)
	t.Run("RawValues", c.rawValues)
	t.Run("Scan", c.scan)
	t.Run("DeletePrefix", c.deletePrefix)
	t.Run("RoundTrip", c.roundTrip)
	t.Run("ExportIsWholeOrNothing", c.exportIsWholeOrNothing)
	t.Run("ImportStops", c.importStops)
	t.Run("Ingest", c.ingest)
	t.Run("DryRun", c.dryRun)
	t.Run("StandardStreams", c.standardStreams)
	t.Run("NoTTL", c.noTTL)
	t.Run("NoTransactions", c.noTransactions)
	t.Run("Shell", c.shell)
	t.Run("Split", c.split)
	t.Run("OneConnection", func(t *testing.T) { oneConnection(t, pd) })
	cluster.StopStore(0)
	t.Run("NobodyAnswers", c.nobodyAnswers)
}

type kvCluster struct{ client *rawkv.Client }

func (c kvCluster) forms(t *testing.T) {
	require.Equal(t, "OK\n", ctl(t, "kv", "put", `a\x00b`, `it's\n`, "--read-as", "escaped"))
	require.Equal(t, "it's\n\n", ctl(t, "kv", "get", `a\x00b`))
	require.Equal(t, `it\x27s\n`+"\n", ctl(t, "kv", "get", `a\x00b`, "--show-as", "escaped"))
	require.Equal(t, "697427730A\n", ctl(t, "kv", "get", "--read-as", "hex", "--show-as", "hex", "610062"))
	require.Equal(t, "it's\\x0a\n", ctl(t, "kv", "get", "--read-as", "base64", "--show-as", "text", "YQBi"))
	require.JSONEq(t, `{"key":"a\u0000b","value":"it's\n","encoding":"text"}`,
		ctl(t, "kv", "get", `a\x00b`, "--show-as", "text", "-o", "json"))
	require.JSONEq(t, `{"key":"YQBi","value":"aXQncwo=","encoding":"base64"}`,
		ctl(t, "kv", "get", `a\x00b`, "--show-as", "base64", "-o", "json"))
	require.JSONEq(t, `{"ok":true}`, ctl(t, "kv", "put", "-o", "json", "--read-as", "hex", "610062", "ff"))
	_, err := runWith("", "kv", "get", `a\x00b`, "--show-as", "text", "-o", "json")
	require.ErrorContains(t, err, "not UTF-8 and cannot be written as text; choose escaped, hex or base64")
	require.Equal(t, "OK\n", ctl(t, "kv", "del", `a\x00b`, "never-there"))
	_, err = runWith("", "kv", "get", `a\x00b`)
	require.EqualError(t, err, "there is no key 'a\\x00b'; `shoal ctl kv scan 'a\\x00b' --limit 5` shows the next ones")
	_, err = runWith("", "kv", "put", "", "v")
	require.ErrorContains(t, err, "KEY is empty")
	_, err = runWith("", "kv", "put", strings.Repeat("k", 9000), "v")
	require.ErrorContains(t, err, "max key size exceeded, size: 9000, limit: 8192 (storage.max-key-size)")
	_, err = runWith(strings.Repeat("v", rpc.MaxMessage), "kv", "put", "k", "-")
	require.ErrorContains(t, err, "max entry size exceeded")
	_, err = runWith("", "kv", "get", "k", "--keyspace", "none", "--txn=false")
	require.ErrorContains(t, err, `cannot use --keyspace "none": keyspace does not exist: this cluster has none`)
}

func (c kvCluster) rawValues(t *testing.T) {
	const document = `{"name":"O'Brien","says":"a \"b\"","dir":"C:\\new"}`
	for _, args := range [][]string{{"put", "raw", document}, {"cas", "raw", "--absent", document}, {"atomic"}} {
		_, err := runWith(`put raw 'C:\new'`, append([]string{"kv"}, args...)...)
		require.ErrorContains(t, err, "has a backslash: add --read-as text", args[0])
	}
	ctl(t, "kv", "put", "raw", document, "--read-as", "text")
	require.Equal(t, document+"\n", ctl(t, "kv", "get", "raw"))

	value := "\x00\xff\r\n"
	_, err := runWith(value, "kv", "put", "raw", "-")
	require.NoError(t, err)
	require.Equal(t, value, ctl(t, "kv", "get", "raw", "--raw"))
	require.Equal(t, "OK\n", ctl(t, "kv", "put", "raw", `\x2d`, "--read-as", "escaped"))
	require.Equal(t, "-\n", ctl(t, "kv", "get", "raw"))
	require.Equal(t, "OK\n", ctl(t, "kv", "put", "empty", "", "--read-as", "text"))
	require.Equal(t, "\n", ctl(t, "kv", "get", "empty"))
	require.JSONEq(t, `{"key":"empty","value":"","encoding":"escaped"}`, ctl(t, "kv", "get", "empty", "-o", "json"))
}

func (c kvCluster) deletePrefix(t *testing.T) {
	for _, key := range []string{"p", "p/1", "p/2", "p0"} {
		ctl(t, "kv", "put", key, "v")
	}
	require.Equal(t, "would delete 2 keys, from 'p/1' to 'p/2'\n", ctl(t, "kv", "del", "--prefix", "p/", "--dry-run"))
	require.Equal(t, "OK: deleted 2 keys\n", ctl(t, "kv", "del", "--prefix", "p/"))
	require.JSONEq(t, `[{"key":"p","encoding":"escaped"},{"key":"p0","encoding":"escaped"}]`,
		ctl(t, "kv", "scan", "--prefix", "p", "--keys-only", "-o", "json"))
	require.JSONEq(t, `{"ok":true,"count":2}`, ctl(t, "kv", "del", "--prefix", "70", "--read-as", "hex", "-o", "json"))
	require.Equal(t, "[]\n", ctl(t, "kv", "scan", "--prefix", "p", "-o", "json"))
}

// scan reads more rows than one request allows, and rows whose page would exceed the largest answer of a
// store.
func (c kvCluster) scan(t *testing.T) {
	var keys, values [][]byte
	for i := range 2500 {
		keys, values = append(keys, fmt.Appendf(nil, "scan/%05d", i)), append(values, []byte("v"))
	}
	require.NoError(t, c.client.BatchPut(t.Context(), keys, values))
	scanned := func(args ...string) (found []pair) {
		require.NoError(t, json.Unmarshal([]byte(ctl(t, append([]string{"kv", "scan", "-o", "json"}, args...)...)), &found))
		return found
	}
	all := scanned("--prefix", "scan/", "--limit", "10000", "--keys-only")
	require.Len(t, all, 2500)
	for i, p := range all {
		require.Equal(t, string(keys[i]), p.Key)
		require.Nil(t, p.Value)
	}
	require.Len(t, scanned("--prefix", "scan/"), 2500)
	require.Len(t, scanned("--prefix", "scan/", "--limit", "2000"), 2000)
	back := scanned("scan/00010", "--end", "scan/00008", "--reverse")
	require.Len(t, back, 2)
	require.Equal(t, "scan/00009", back[0].Key)
	require.Equal(t, "v", *back[0].Value)
	back = scanned("--prefix", "scan/0001", "--reverse")
	require.Len(t, back, 10)
	require.Equal(t, []string{"scan/00019", "scan/00010"}, []string{back[0].Key, back[9].Key})
	require.Contains(t, ctl(t, "kv", "scan", "scan/00010", "--end", "scan/00011"), "│ scan/00010 │ v     │\n")

	small := len(keys)
	large := bytes.Repeat([]byte("x"), 1<<20)
	for i := range 40 {
		keys = append(keys, fmt.Appendf(nil, "scan/large/%02d", i))
		require.NoError(t, c.client.Put(t.Context(), keys[small+i], large))
	}
	own, err := openKeys(t.Context(), connect.To(t, os.Getenv(endpointsVariable)), "", rawKeys)
	require.NoError(t, err)
	defer own.Close(t.Context())
	p := pages{records: rawRecords{keys: own.Keys()}, Range: keyrange.Prefix([]byte("scan/"))}
	most, rows := 0, 0
	for !p.done {
		k, _, err := p.next(t.Context(), longestPage)
		require.NoError(t, err)
		rows += len(k)
		if rows > small+longestPage {
			most = max(most, len(k))
		}
	}
	require.Equal(t, len(keys), rows)
	require.LessOrEqual(t, most, 2, "pages become small when rows are large")
	require.NoError(t, c.client.DeleteRange(t.Context(), []byte("scan/"), []byte("scan0")))
}

// roundTrip exports random rows, imports the file into an empty range, and compares the rows.
func (c kvCluster) roundTrip(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		some := rapid.SliceOfN(rapid.OneOf(rapid.Byte(), rapid.SampledFrom([]byte("\r\n\",\\' \x00\xff"))), 0, 30)
		rows := rapid.MapOf(rapid.Map(some, func(b []byte) string { return "trip/" + string(b) }), some).Draw(t, "rows")
		name := filepath.Join(dir, "rows."+rapid.SampledFrom(rowfile.Extensions).Draw(t, "extension"))
		encoding := rapid.SampledFrom([]string{"escaped", "hex", "base64"}).Draw(t, "encoding")

		start, end := []byte("trip/"), []byte("trip0")
		require.NoError(t, c.client.DeleteRange(t.Context(), start, end))
		var keys, values [][]byte
		for key, value := range rows {
			keys, values = append(keys, []byte(key)), append(values, value)
		}
		if len(keys) > 0 {
			require.NoError(t, c.client.BatchPut(t.Context(), keys, values))
		}
		var did outcome
		require.NoError(t, json.Unmarshal([]byte(ctl(t, "kv", "export", name, "--prefix", "trip/", "--encoding", encoding,
			"-o", "json")), &did))
		require.EqualValues(t, len(rows), did.Rows)
		require.NoError(t, c.client.DeleteRange(t.Context(), start, end))
		require.NoError(t, json.Unmarshal([]byte(ctl(t, "kv", "import", name, "-o", "json")), &did))
		require.EqualValues(t, len(rows), did.Rows)

		keys, values, err := c.client.Scan(t.Context(), start, end, 10000)
		require.NoError(t, err)
		require.Len(t, keys, len(rows))
		for i, key := range keys {
			want, ok := rows[string(key)]
			require.True(t, ok, "%q", key)
			require.Equal(t, string(want), string(values[i]))
		}
	})
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.LessOrEqual(t, len(left), len(rowfile.Extensions), "no temporary file stays behind")
}

func (c kvCluster) exportIsWholeOrNothing(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "rows.csv")
	require.NoError(t, os.WriteFile(name, []byte("what was there"), 0o640))
	ctl(t, "kv", "put", "whole/a", "text")
	ctl(t, "kv", "put", "whole/b", `\xff`, "--read-as", "escaped")
	_, err := runWith("", "kv", "export", name, "--prefix", "whole/", "--encoding", "text")
	require.ErrorContains(t, err, name+" is as it was: stopped after 1 row, at key 'whole/b'")
	require.ErrorContains(t, err, "not UTF-8")
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, "what was there", string(text))
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, left, 1)

	ctl(t, "kv", "export", name, "--start", "whole/a", "--end", "whole/c", "--quiet")
	text, err = os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, "key:escaped,value:escaped\nwhole/a,text\nwhole/b,\\xff\n", string(text))
	info, err := os.Stat(name)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o640), info.Mode().Perm())
}

// importStops checks that an import stops at a wrong row, names its position, and has written all rows before
// it.
func (c kvCluster) importStops(t *testing.T) {
	name := filepath.Join(t.TempDir(), "rows.csv")
	long := strings.Repeat("6b", 9000)
	for _, tc := range []struct{ row, want string }{
		{"xy,00", `row 4 (line 6): key: "xy" is not hexadecimal: the digits are 0-9 and a-f; the first 3 rows are written: mend the file and run again, with --skip 3`},
		{",00", "row 4 (line 6): the key is empty"},
		{long + ",00", "row 4 (line 6): the key has 9000 bytes; the limit is 8192 (--max-key-size); the first 3 rows are written"},
	} {
		require.NoError(t, c.client.DeleteRange(t.Context(), []byte("stop/"), []byte("stop0")))
		text := "key:hex,value:escaped\n"
		for i := range 3 {
			text += hex.EncodeToString(fmt.Appendf(nil, "stop/%d", i)) + ",\"a\nb\"\n"
		}
		text = strings.Replace(text, "\"a\nb\"", "ab", 2) // the third row has two lines
		require.NoError(t, os.WriteFile(name, []byte(text+tc.row+"\n"+hex.EncodeToString([]byte("stop/4"))+",00\n"), 0o600))
		_, err := runWith("", "kv", "import", name)
		require.ErrorContains(t, err, tc.want)
		keys, _, err := c.client.Scan(t.Context(), []byte("stop/"), []byte("stop0"), 100)
		require.NoError(t, err)
		require.Len(t, keys, 3)
	}
	_, err := runWith("", "kv", "import", name, "--skip", "2")
	require.ErrorContains(t, err, "rows 3 to 3 are written: mend")
	_, err = runWith("", "kv", "import", name, "--skip", "4", "--max-key-size", "16KiB")
	require.NoError(t, err)
	require.Equal(t, "00\n", ctl(t, "kv", "get", "stop/4"))
	// This limit differs from the stores' limit.
	_, err = runWith("", "kv", "import", name, "--skip", "3", "--max-key-size", "16KiB")
	require.ErrorContains(t, err, "max key size exceeded")
	require.ErrorContains(t, err,
		"no row is written, rows 4 to 5 (from line 6 on) may be or not: run again, with --skip 3")
	_, err = runWith("", "kv", "import", name, "--skip", "9", "--dry-run", "--max-key-size", "16KiB")
	require.ErrorContains(t, err, "the file has 5 rows, and --skip leaves out 9")
}

func (c kvCluster) dryRun(t *testing.T) {
	name := filepath.Join(t.TempDir(), "rows.jsonl")
	require.NoError(t, os.WriteFile(name, []byte(`{"key":"dry/a","value":"\\x00"}`+"\n"+`{"key":"dry/b","value":"1"}`),
		0o600))
	var did outcome
	out := ctl(t, "kv", "import", name, "--dry-run", "--encoding", "escaped", "-o", "json")
	require.NoError(t, json.Unmarshal([]byte(out), &did))
	require.EqualValues(t, 2, did.Rows)
	require.EqualValues(t, 12, did.Bytes)
	require.True(t, did.DryRun)
	require.JSONEq(t, "[]", ctl(t, "kv", "scan", "--prefix", "dry/", "-o", "json"))
	_, err := runWith("", "kv", "import", name, "--dry-run", "--max-row-size", "5B")
	require.ErrorContains(t, err,
		"row 1 (line 1): key and value have 12 bytes with their lengths; the limit is 5 (--max-row-size); no row is good")
}

func (c kvCluster) standardStreams(t *testing.T) {
	_, err := runWith("key,value\nstream/a,\"it's\\n\"\n", "kv", "import", "-", "--format", "csv")
	require.NoError(t, err)
	out := ctl(t, "kv", "export", "-", "--format", "ndjson", "--prefix", "stream/", "--encoding", "text", "-o", "json")
	require.Equal(t, `{"key":"stream/a","value":"it's\\n","encoding":"text"}`+"\n", out, "text is byte for byte")
	require.Equal(t, "key:text,value:text\n", ctl(t, "kv", "export", "-", "--format", "csv", "--prefix", "nothing/",
		"--encoding", "text"))
}

func (c kvCluster) noTTL(t *testing.T) {
	ctl(t, "kv", "put", "raw", "v")
	_, err := runWith("", "kv", "put", "session", "token", "--ttl", "30m")
	require.ErrorContains(t, err, "storage.enable-ttl = true")
}

// noTransactions checks what a cluster of raw keys answers to commands for transactions.
func (c kvCluster) noTransactions(t *testing.T) {
	ctl(t, "kv", "put", "raw", "v")
	require.Contains(t, ctl(t, "gc"), "the cluster holds no transactions")
	for _, tc := range []struct{ line, want string }{
		{"gc run", "only transactions keep old versions"},
		{"mvcc raw", "the cluster holds no transactions"},
		{"kv put raw w --txn", "the cluster holds raw keys"},
		{"region split 2 raw --txn", "the cluster holds raw keys"},
	} {
		_, err := runWith("", strings.Fields(tc.line)...)
		require.ErrorContains(t, err, tc.want, tc.line)
	}
	require.Equal(t, "v\n", ctl(t, "kv", "get", "raw"))
}

// shell runs scripts over one connection.
func (c kvCluster) shell(t *testing.T) {
	script := `# what a script can say
kv put 'shell/a b' "it's"   # quotes
shoal ctl kv put shell/\x00 -o json v\\ --read-as escaped
kv scan --prefix shell/
kv get shell/\x00 -o table --show-as escaped
`
	out, err := runWith(script, "shell", "-o", "json")
	require.NoError(t, err)
	require.Equal(t, `{
  "ok": true
}
{
  "ok": true
}
[
  {
    "key": "shell/\\x00",
    "value": "v\\\\",
    "encoding": "escaped"
  },
  {
    "key": "shell/a b",
    "value": "it\\x27s",
    "encoding": "escaped"
  }
]
v\\
`, out)
	out, err = runWith("kv put shell/c 1\nkv get shell/d\nkv get shell/c\n", "shell")
	require.ErrorContains(t, err, "line 2 (kv get shell/d): there is no key 'shell/d'")
	require.Equal(t, "OK\n", out)
	out, err = runWith("kv get shell/d\nkv get shell/c\nkv put k -\nexit\nkv get shell/c", "shell", "--keep-going")
	require.EqualError(t, err, "2 of 3 commands failed")
	require.Equal(t, "1\n", out)
	_, err = runWith("shell\n", "shell")
	require.ErrorContains(t, err, `unknown command "shell"`)
}

// oneConnection checks that the lines of a shell share a connection until one fails or needs another.
func oneConnection(t *testing.T, pd string) {
	shared := options{pd: pd, output: asTable, timeout: time.Minute, connection: &connection{keep: true}}
	defer shared.connection.close()
	line := func(words ...string) error {
		cmd := shared.shellTree()
		cmd.SetArgs(words)
		cmd.SetOut(io.Discard)
		return cmd.ExecuteContext(t.Context())
	}
	require.NoError(t, line("kv", "put", "one/a", "1"))
	first := shared.connection.raw
	require.NotNil(t, first)
	require.NoError(t, line("kv", "put", "one/lock", "1", "--cf", "lock"))
	require.Error(t, line("kv", "get", "one/b"))
	require.ErrorContains(t, line("kv", "get", "one/lock"), "there is no key", "the column family was that line's")
	require.Same(t, first, shared.connection.raw, "that a key is not there is no reason to look for another cluster")
	require.Error(t, line("kv", "get", "one/a", "--cf", "none"))
	require.Nil(t, shared.connection.raw)
	require.NoError(t, line("kv", "get", "one/a"))
	second := shared.connection.raw
	require.NoError(t, line("kv", "get", "one/a", "--pd", pd+","+pd))
	require.NotSame(t, second, shared.connection.raw)
}

// nobodyAnswers checks the errors of commands without an answer: each names what is done and what is
// uncertain.
func (c kvCluster) nobodyAnswers(t *testing.T) {
	timesOut(t, "", "kv get k", "no answer within TIMEOUT; `shoal ctl --pd ")
	timesOut(t, "", "kv put k v", "the write may have happened or not")
	timesOut(t, "", "kv del --prefix k", "no answer within TIMEOUT", "nothing was deleted")
	timesOut(t, "key,value\nk,v\n", "kv import - --format csv",
		"no row is written, rows 1 to 1 (from line 2 on) may be or not")
	timesOut(t, "", "kv export - --format csv --start k", "stopped after 0 rows, before key 'k'")
}
