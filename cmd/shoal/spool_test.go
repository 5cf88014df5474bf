//go:build e2e

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/spool"
	"github.com/shoal-kv/shoal/test/testkit/connect"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// spoolProcess is `shoal spool` in a process of its own.
type spoolProcess struct {
	*process.Process
	t   testing.TB
	url string
	dir string
}

func startSpool(t testing.TB, pd string, flags ...string) *spoolProcess {
	t.Helper()
	dir, addr := t.TempDir(), process.FreeAddresses(t, 1)[0]
	require.NoError(t, os.Setenv(asShoal, "1")) // for the child; TestMain of this process has read it
	t.Cleanup(func() { _ = os.Unsetenv(asShoal) })
	s := &spoolProcess{t: t, url: "http://" + addr, dir: dir}
	s.Process = process.Start(t, filepath.Join(dir, "log"), os.Args[0], append([]string{
		"spool", "--pd", pd, "--addr", addr, "--data-dir", dir, "--retry-max-interval", "1s",
	}, flags...)...)
	s.await(func(st spool.Status) bool { return st.Reachable })
	return s
}

// await waits until the spool answers and a condition holds.
func (s *spoolProcess) await(done func(spool.Status) bool) (st spool.Status) {
	s.t.Helper()
	require.Eventually(s.t, func() bool {
		res, err := http.Get(s.url + "/status")
		if err != nil {
			return false
		}
		defer res.Body.Close()
		return json.NewDecoder(res.Body).Decode(&st) == nil && done(st)
	}, 15*time.Minute, 20*time.Millisecond)
	return st
}

func (s *spoolProcess) write(level, body string) (code int, answer string, err error) {
	res, err := http.Post(s.url+"/write?consistency="+level, "application/x-ndjson", strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res.StatusCode, string(text), err
}

// history returns the values of a key, the oldest first, with their commit timestamps.
func history(t testing.TB, client *kvclient.Client, key string) (values []string, commits []uint64) {
	info, err := client.Keys().Records(t.Context(), []byte(key), 0)
	require.NoError(t, err)
	writes := info.GetWrites()
	for i := len(writes) - 1; i >= 0; i-- {
		if writes[i].Type == kvrpcpb.Op_Put {
			values, commits = append(values, string(writes[i].ShortValue)), append(commits, writes[i].CommitTs)
		}
	}
	return values, commits
}

func put(ctx context.Context, client *txnkv.Client, key, value string) error {
	txn, err := client.Begin()
	if err == nil {
		err = txn.Set([]byte(key), []byte(value))
	}
	if err != nil {
		return err
	}
	return txn.Commit(ctx)
}

// TestSpoolOutage stops a majority of the stores while rows are written with any, others change the same
// keys, and the spool is killed ten times. Every row that was kept must have one end, and every key its
// newest value.
func TestSpoolOutage(t *testing.T) {
	c := shoaltest.Start(t)
	client, err := rawclient.OpenTxn(t.Context(), c.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, put(t.Context(), client, "first", "a transaction"))
	s := startSpool(t, c.PD())
	code, answer, err := s.write("quorum", `{"key":"k0","value":"00000000"}`)
	require.NoError(t, err)
	require.Equal(t, "200 committed 1 row\n", fmt.Sprintf("%d %s", code, answer))

	c.StopStore(1)
	c.StopStore(2)
	writes, pace := 600, rate.NewLimiter(rate.Inf, 0)
	if size.Full() { // five minutes with 200 writes per second
		writes, pace = 5*60*200, rate.NewLimiter(200, 1)
	}
	const keys = 40
	keptAt := make(map[string]uint64)
	var others sync.WaitGroup
	for n := 1; n <= writes; n++ {
		require.NoError(t, pace.Wait(t.Context()))
		key, value := fmt.Sprintf("k%d", rand.IntN(keys)), fmt.Sprintf("%08d", n)
		code, answer, err := s.write("any", fmt.Sprintf(`{"key":%q,"value":%q}`, key, value))
		require.NoError(t, err)
		require.Equal(t, http.StatusAccepted, code, answer)
		keptAt[value], err = client.GetTimestamp(t.Context())
		require.NoError(t, err)
		if n%(writes/10) == 0 {
			s.Kill()
			s.Start()
			s.await(func(spool.Status) bool { return true })
			others.Go(func() { // it ends when the region has a majority again
				for put(context.Background(), client, key, "other "+value) != nil {
				}
			})
		}
	}
	c.StartStore(1)
	c.StartStore(2)
	status := s.await(func(st spool.Status) bool { return st.Waiting == 0 })
	others.Wait()
	require.EqualValues(t, writes, status.Kept)
	require.Equal(t, status.Kept, status.HandedOver+status.Lost["newer"])

	ends := make(map[string]int)
	lost, err := os.ReadFile(filepath.Join(s.dir, "losers.ndjson"))
	require.True(t, err == nil || os.IsNotExist(err))
	for line := range bytes.Lines(lost) {
		var l struct{ Value string }
		require.NoError(t, json.Unmarshal(line, &l))
		ends[l.Value]++
	}
	require.Len(t, ends, int(status.Lost["newer"]))
	own, err := kvclient.Open(t.Context(), connect.To(t, c.PD()), kvclient.Options{})
	require.NoError(t, err)
	defer own.Close(t.Context())
	for n := range keys {
		values, commits := history(t, own, fmt.Sprintf("k%d", n))
		for i, v := range values {
			ends[v]++
			at, kept := keptAt[v]
			if i > 0 && kept && strings.HasPrefix(values[i-1], "other") {
				require.LessOrEqual(t, commits[i-1], at, "%s has replaced a newer value", v)
			} else if i > 0 && kept {
				require.Less(t, values[i-1], v, "the rows of a key were not written in order")
			}
		}
	}
	for value := range keptAt {
		require.Equal(t, 1, ends[value], "row %s must be either in the cluster or in the file of losers", value)
	}
}

// TestSpoolCommands uses the commands as on a shell.
func TestSpoolCommands(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	s := startSpool(t, c.PD())
	addr := strings.TrimPrefix(s.url, "http://")
	rows := filepath.Join(t.TempDir(), "rows.csv")
	require.NoError(t, os.WriteFile(rows, []byte("id;name\n1;Ann\n2;Bob\n"), 0o600))
	out := must(t, "spool", "write", rows, "--delimiter", "semicolon", "--addr", addr)
	require.Regexp(t, "^the keys are those of column id.*\n2 rows are committed, and 0 kept\n$", out)
	require.Equal(t, "Bob\n", must(t, "ctl", "--pd", c.PD(), "kv", "get", "2"))
	require.Eventually(t, func() bool { // every replica reports its state soon after the start
		code, _, err := s.write("all", `{"key":"2","value":"Bea"}`)
		return err == nil && code == http.StatusOK
	}, time.Minute, 10*time.Millisecond)
	pipe := shoal("spool", "write", "-", "--format", "ndjson", "--addr", addr)
	pipe.Stdin = strings.NewReader("{\"key\":\"3\",\"value\":\"Cid\"}\n{\"key\":\"4\"}\n")
	text, err := pipe.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(text), "row 2 (line 2)")
	require.Contains(t, string(text), "1 row is committed, and 0 kept; the first row that is not is row 2")

	c.StopStore(0)
	code, answer, err := s.write("any", "{\"key\":\"5\",\"value\":\"Eve\"}\n{\"key\":\"6\",\"value\":\"Flo\"}")
	require.NoError(t, err)
	require.Equal(t, http.StatusAccepted, code, answer)
	require.Contains(t, must(t, "spool", "status", "--addr", addr), "waiting")
	s.Kill()
	c.StartStore(0)
	must(t, "ctl", "--pd", c.PD(), "kv", "del", "5") // later than the spool has accepted its row
	s.Start()
	s.await(func(st spool.Status) bool { return st.Reachable })
	text, err = shoal("spool", "status", "--wait", "-o", "json", "--addr", addr).Output() // without the progress
	require.Error(t, err, "a row was lost")
	var st spool.Status
	require.NoError(t, json.Unmarshal(text, &st))
	require.EqualValues(t, 1, st.HandedOver)
	require.EqualValues(t, 1, st.Lost["newer"], "a deletion is newer, too")
	must(t, "spool", "purge", "--addr", addr)

	for query, want := range map[string]string{
		"consistency=one":  `400 consistency is "one": it must be any, quorum or all`,
		"consistancy=any":  `400 there is no parameter "consistancy"; did you mean "consistency"?`,
		"format=xml":       `400 format is "xml": it must be csv or ndjson`,
		"format=csv":       "such as ?key-column=a; nothing was written",
		"encoding=escaped": `400 there are no rows; a line is {"key":"…","value":"…"}`,
	} {
		body := "a,b\n1,2\n"
		if strings.HasPrefix(query, "encoding") {
			body = ""
		}
		res, err := http.Post(s.url+"/write?"+query, "text/plain", strings.NewReader(body))
		require.NoError(t, err)
		text, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Contains(t, fmt.Sprintf("%d %s", res.StatusCode, text), want, query)
	}
}
