//go:build e2e

package ctl

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	tikvkv "github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/connect"
)

type txnCluster struct{ client *txnkv.Client }

// firstWriteOfTransactions checks that reads do not set the kind of data of an unused cluster, and that --txn
// does.
func firstWriteOfTransactions(t *testing.T) {
	require.Equal(t, "[]\n", ctl(t, "kv", "scan", "-o", "json"))
	_, err := runWith("", "kv", "get", "alice", "--txn")
	require.ErrorContains(t, err, "there is no key 'alice'")
	require.Contains(t, ctl(t, "placement", "replicas", "--prefix", `\x00\x00`, "1", "--txn"), `│ \x00\x00 │ \x00\x01 │`)
	out, err := runWith("kv get alice\nkv put alice 90 --txn\nkv get alice\nkv put bob 110\n", "shell", "--keep-going")
	require.EqualError(t, err, "1 of 4 commands failed")
	require.Equal(t, "OK\n90\nOK\n", out)
}

// locked checks that the error of a write which has timed out at a lock names this lock.
func (c txnCluster) locked(t *testing.T) {
	owner := c.begin(t)
	owner.SetPessimistic(true)
	lock := tikvkv.NewLockCtx(owner.StartTS(), tikvkv.LockAlwaysWait, time.Now())
	require.NoError(t, owner.LockKeys(t.Context(), lock, []byte("held")))
	defer func() { require.NoError(t, owner.Rollback()) }()
	timesOut(t, "", "kv put held v", "the stores have refused this for TIMEOUT; the last reason: "+
		fmt.Sprintf("key 'held' is locked by transaction %d, which began ", owner.StartTS()), "; nothing was written")
}

func (c txnCluster) kv(t *testing.T) {
	key, value := `\x00a\xff\\b c`, `it\x27s\n`
	require.Equal(t, "OK\n", ctl(t, "kv", "put", key, value, "--read-as", "escaped"))
	require.Equal(t, value+"\n", ctl(t, "kv", "get", key, "--show-as", "escaped"))
	entry, err := c.begin(t).Get(t.Context(), []byte("\x00a\xff\\b c"))
	require.NoError(t, err)
	require.Equal(t, "it's\n", string(entry.Value))
	require.Equal(t, "OK\n", ctl(t, "kv", "del", key, "never-there"))
	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{"get", key}, "there is no key '" + key + "'"},
		{[]string{"put", "k", "v", "--ttl", "1s"}, "from 2s to a year"},
		{[]string{"get", "k", "--cf", "lock"}, "has raw keys only in keyspaces"},
		{[]string{"put", strings.Repeat("k", 9000), "v"}, "max key size exceeded"},
	} {
		_, err := runWith("", append([]string{"kv"}, tc.args...)...)
		require.ErrorContains(t, err, tc.want)
	}
	_, err = runWith("key,value\na,1\n,2\n", "kv", "import", "-", "--format", "csv")
	require.ErrorContains(t, err, "row 2 (line 3): the key is empty")
	require.ErrorContains(t, err, "the first row is written")

	require.Equal(t, "2\n", ctl(t, "kv", "add", "hits", "2", "--ttl", "1h"))
	require.Equal(t, "3\n", ctl(t, "kv", "add", "hits", "--ttl", "100h"))
	require.Regexp(t, `^(1h0m|5\dm)`, ctl(t, "kv", "ttl", "hits"))
	_, err = runWith("max hits 9\nmin hits 7\nmax hits 5\n", "kv", "atomic")
	require.NoError(t, err)
	require.Equal(t, "7\n", ctl(t, "kv", "get", "hits"))
	ctl(t, "kv", "del", "hits")
}

func (c txnCluster) begin(t require.TestingT) *txnkv.KVTxn {
	txn, err := c.client.Begin()
	require.NoError(t, err)
	return txn
}

// write commits pairs in one transaction.
func (c txnCluster) write(t require.TestingT, pairs map[string]string) {
	txn := c.begin(t)
	for key, value := range pairs {
		require.NoError(t, txn.Set([]byte(key), []byte(value)))
	}
	require.NoError(t, txn.Commit(context.Background()))
}

// repeatsAndKeeps checks a write that conflicts with another transaction, and a snapshot that is needed for a
// long time.
func (c txnCluster) repeatsAndKeeps(t *testing.T) {
	own, err := openKeys(t.Context(), connect.To(t, os.Getenv(endpointsVariable)), "", txnKeys)
	require.NoError(t, err)
	defer own.Close(t.Context())
	r, again := txnRecords{kv: own}, []byte("again")
	var rivals sync.WaitGroup
	for range 4 { // they are too large for one request, so they commit in two phases, and conflict
		rivals.Go(func() {
			large := make([]byte, 300<<10)
			assert.NoError(t, r.putAll(t.Context(), []rowfile.Row{
				{Key: again, Value: large}, {Key: []byte("again large"), Value: large}, {Key: again, Value: []byte("own")},
			}))
		})
	}
	rivals.Wait()
	require.NoError(t, r.del(t.Context(), [][]byte{[]byte("again large")}))
	value, err := r.get(t.Context(), []byte("again"))
	require.NoError(t, err)
	require.Equal(t, "own", string(value))

	ctl(t, "kv", "put", "again", "later")
	r.held = time.Time{} // as if a minute had passed
	value, err = r.get(t.Context(), []byte("again"))
	require.NoError(t, err)
	require.Equal(t, "own", string(value), "a command reads one snapshot")
	barrier := fmt.Sprintf("shoal-ctl-%d", r.at)
	require.Contains(t, ctl(t, "gc"), "barrier of "+barrier)
	require.Contains(t, ctl(t, "gc", "run", "--keep", "0s"), barrier)
	value, err = r.get(t.Context(), []byte("again"))
	require.NoError(t, err)
	require.Equal(t, "own", string(value))

	r.at, r.held = 1, time.Time{}
	_, err = r.get(t.Context(), []byte("again"))
	require.ErrorContains(t, err, "the snapshot is given up")
}

// scan reads several pages in both directions, across a region's boundary.
func (c txnCluster) scan(t *testing.T) {
	pairs := make(map[string]string)
	for i := range 300 {
		pairs[fmt.Sprintf("scan/%03d", i)] = fmt.Sprint(i)
	}
	c.write(t, pairs)
	ctl(t, "region", "split", regionOf(t, "scan/"), "scan/100", `scan/200\x00`)
	var found []pair
	require.NoError(t, json.Unmarshal([]byte(ctl(t, "kv", "scan", "--prefix", "scan/", "--limit", "1000", "-o", "json")),
		&found))
	require.Len(t, found, len(pairs))
	for i, p := range found {
		require.Equal(t, fmt.Sprintf("scan/%03d", i), p.Key)
		require.Equal(t, fmt.Sprint(i), *p.Value)
	}
	require.NoError(t, json.Unmarshal([]byte(ctl(t, "kv", "scan", "scan/250", "--end", "scan/050", "--reverse", "--limit",
		"1000", "--keys-only", "-o", "json")), &found))
	require.Len(t, found, 200)
	require.Equal(t, "scan/249", found[0].Key)
	require.Equal(t, "scan/050", found[199].Key)
	require.Regexp(t, `^OK: deleted [1-9]`, ctl(t, "kv", "del", "--prefix", "scan/"))
	require.Equal(t, "[]\n", ctl(t, "kv", "scan", "--prefix", "scan/", "-o", "json"))
}

// roundTrip exports random rows, deletes them, and imports the file.
func (c txnCluster) roundTrip(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		some := rapid.SliceOfN(rapid.OneOf(rapid.Byte(), rapid.SampledFrom([]byte("\r\n\",\\' \x00\xff"))), 1, 30)
		word := rapid.Map(some, func(b []byte) string { return string(b) })
		rows := rapid.MapOf(rapid.Map(word, func(s string) string { return "trip/" + s }), word).Draw(t, "rows")
		name := filepath.Join(dir, "rows."+rapid.SampledFrom(rowfile.Extensions).Draw(t, "extension"))
		ctl(t, "kv", "del", "--prefix", "trip/")
		c.write(t, rows)
		ctl(t, "kv", "export", name, "--prefix", "trip/", "--quiet")
		ctl(t, "kv", "del", "--prefix", "trip/")
		ctl(t, "kv", "import", name, "--quiet")
		found := make(map[string]string)
		it, err := c.begin(t).Iter([]byte("trip/"), []byte("trip0"))
		for ; err == nil && it.Valid(); err = it.Next() {
			found[string(it.Key())] = string(it.Value())
		}
		require.NoError(t, err)
		require.Equal(t, rows, found)
	})
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.LessOrEqual(t, len(left), len(rowfile.Extensions), "no temporary file stays behind")
}

// A boundary that is not a complete key of a transaction is marked. Only tools that do not know transactions
// create such regions. Raw keys may have any form.
func TestBoundariesThatAreNoKeys(t *testing.T) {
	whole, part := keys.EncodeBytes(nil, []byte("order/17")), []byte("order")
	for data, want := range map[registration.Data][2]string{
		registration.RawData: {`'order/17\xff\x00\x00\x00\x00\x00\x00\x00\x00\xf7'`, "'order'"},
		registration.TxnData: {"'order/17'", storedAs + "'order'"},
		"":                   {"'order/17'", "'order'"},
	} {
		f := borderForm{KeyForm: form.Auto, keySpace: keySpace{data}}
		require.Equal(t, want, [2]string{f.show(whole, "'"), f.show(part, "'")}, data)
	}
}

// boundaries checks that arguments and tables have users' keys, and that JSON has the boundaries, too.
func (c txnCluster) boundaries(t *testing.T) {
	id := regionOf(t, "boundary/m")
	out := ctl(t, "region", "split", id, "boundary/b", `boundary/\xffx`)
	require.Regexp(t, `│ boundary/b +│ boundary/\\xffx +│`, out)
	_, err := runWith("", "region", "split", id, "boundary/a")
	require.ErrorContains(t, err, "key 'boundary/a' is not in region "+id+`, from boundary/\xffx to `)
	var r shownRegion
	require.NoError(t, json.Unmarshal([]byte(ctl(t, "region", "--key", "boundary/m", "-o", "json")), &r))
	require.Equal(t, api.Key(keys.EncodeBytes(nil, []byte("boundary/b"))), r.StartKey)
	require.Equal(t, api.Key("boundary/b"), r.UserStart)
	require.Equal(t, api.Key("boundary/\xffx"), r.UserEnd)
	for _, args := range [][]string{
		{"region", "--key", "boundary/m"},
		{"region", fmt.Sprint(r.ID)},
		{"region", "scan", "boundary/b", "boundary/c"},
		{"region", "scan", "--prefix", "boundary/b"},
		{"explain", "key", "boundary/m"},
	} {
		out := ctl(t, args...)
		require.Contains(t, out, "boundary/b", args)
		require.Contains(t, out, `boundary/\xffx`, args)
		require.NotContains(t, out, storedAs, args)
	}
	require.Contains(t, ctl(t, "placement", "replicas", "--prefix", "boundary/r", "1"), "│ boundary/r │ boundary/s │")
	require.Contains(t, ctl(t, "placement", "get", "--key", "boundary/r1"), "│ boundary/r ")

	_, err = runWith("", "operator", "add", "split-region", id, "--key", "boundary/a")
	require.ErrorContains(t, err, "cannot be split at key 'boundary/a'")
	ctl(t, "operator", "add", "split-region", id, "--key", "boundary0", "--wait", "--timeout", "30s")
	require.Contains(t, ctl(t, "operator", "show", id), "split region at key 'boundary0'")
}

// mvcc shows what several transactions have left of a key.
func (c txnCluster) mvcc(t *testing.T) {
	const key = "mvcc\x00"
	long := strings.Repeat("long", 100)
	c.write(t, map[string]string{key: "short"})
	ctl(t, "kv", "del", `mvcc\x00`)
	c.write(t, map[string]string{key: long})
	open := c.begin(t)
	open.SetPessimistic(true)
	now, err := c.client.GetTimestamp(t.Context())
	require.NoError(t, err)
	require.NoError(t, open.LockKeys(t.Context(), tikvkv.NewLockCtx(now, tikvkv.LockNoWait, time.Now()), []byte(key)))

	var h history
	require.NoError(t, json.Unmarshal([]byte(ctl(t, "mvcc", `mvcc\x00`, "-o", "json")), &h))
	require.Equal(t, `mvcc\x00`, h.Key)
	types := make([]string, len(h.Records))
	for i, r := range h.Records {
		types[i] = r.Record + " " + r.Type
		require.WithinDuration(t, time.Now(), r.Started, time.Minute)
		require.Equal(t, r.Record == "write", r.CommitTS > r.StartTS)
	}
	require.Equal(t, []string{"lock pessimistic-lock", "write put", "write delete", "write put"}, types)
	require.Equal(t, `mvcc\x00`, h.Records[0].Lock.Primary)
	require.Equal(t, long, *h.Records[1].Value)
	require.Nil(t, h.Records[2].Value)
	require.Equal(t, "short", *h.Records[3].Value)

	require.False(t, h.More)
	limited := ctl(t, "mvcc", `mvcc\x00`, "--limit", "1", "-o", "json")
	var newest history
	require.NoError(t, json.NewDecoder(strings.NewReader(limited)).Decode(&newest))
	require.Equal(t, h.Records[1:2], newest.Records[1:])
	require.True(t, newest.More)

	table := ctl(t, "mvcc", "6D76636300", "--read-as", "hex")
	require.Contains(t, table, fmt.Sprint(h.Records[3].CommitTS))
	require.Contains(t, table, "not yet; expires in")
	for line := range strings.Lines(table) {
		require.LessOrEqual(t, len([]rune(strings.TrimRight(line, "\n"))), 100, table)
	}
	require.NoError(t, open.Rollback())
	_, err = runWith("", "mvcc", "nobody")
	require.ErrorContains(t, err, "there is no key 'nobody', and no old value of it")
}

// gc deletes the old value of a key.
func (c txnCluster) gc(t *testing.T) {
	require.Contains(t, ctl(t, "gc"), "no collection since this scheduler leads")
	ctl(t, "kv", "put", "gc", "old")
	ctl(t, "kv", "put", "gc", "new")
	for keep, want := range map[string]string{"-1s": "it must be a duration", "40000d": "nothing to give up"} {
		_, err := runWith("", "gc", "run", "--keep", keep)
		require.ErrorContains(t, err, want)
	}
	var s shownGC
	require.NoError(t, json.Unmarshal([]byte(ctl(t, "gc", "run", "--keep", "0s", "-o", "json")), &s))
	require.Equal(t, api.Collected, s.Step)
	require.Equal(t, s.Target, s.GC)
	require.Contains(t, ctl(t, "gc"), "the latest collection is done")
	var h history
	require.Eventually(t, func() bool {
		require.NoError(t, json.Unmarshal([]byte(ctl(t, "mvcc", "gc", "-o", "json")), &h))
		return len(h.Records) == 1
	}, time.Minute, 50*time.Millisecond)
	require.Equal(t, "new", *h.Records[0].Value)

	_, err := c.client.GC(t.Context(), 1)
	require.NoError(t, err)
	require.Regexp(t, `127\.0\.0\.1:\d+ collects`, strings.Join(strings.Fields(ctl(t, "gc")), " "))
	require.NotContains(t, ctl(t, "gc", "resume"), "collects")
}

// regionOf returns the id of the region that holds a key.
func regionOf(t *testing.T, key string) string {
	var r struct {
		ID uint64 `json:"id"`
	}
	require.NoError(t, json.Unmarshal([]byte(ctl(t, "region", "--key", key, "-o", "json")), &r))
	return fmt.Sprint(r.ID)
}
