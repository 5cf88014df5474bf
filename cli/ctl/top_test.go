package ctl

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
)

// usedCluster is a scheduler with stores that report usage.
type usedCluster struct {
	data registration.Data
	// stores return the reports to the first request, the second and so on; an empty one makes the store refuse.
	stores []func(n int) *usage.Report
}

func (c usedCluster) start(t *testing.T) (pd string) {
	var stores []string
	for i, report := range c.stores {
		var requests atomic.Int64
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			answer := report(int(requests.Add(1)))
			if answer == nil || r.URL.Path != usage.Path {
				http.Error(w, "permission denied", http.StatusForbidden)
				return
			}
			_ = json.NewEncoder(w).Encode(answer)
		}))
		t.Cleanup(s.Close)
		stores = append(stores, fmt.Sprintf(`{"store":{"id":%d,"status_address":%q,"state_name":"Up"}}`, i+1,
			strings.TrimPrefix(s.URL, "http://")))
	}
	cluster, err := json.Marshal(registration.Cluster{Data: c.data})
	require.NoError(t, err)
	answers := map[string]string{
		"/pd/api/v1/stores":     fmt.Sprintf(`{"count":%d,"stores":[%s]}`, len(stores), strings.Join(stores, ",")),
		"/shoal/api/v1/cluster": string(cluster),
		"/pd/api/v2/keyspaces":  `{"keyspaces":[{"id":0,"name":"DEFAULT"},{"id":1,"name":"shop"},{"id":2,"name":"bank"}]}`,
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if answers[r.URL.Path] == "" {
			http.NotFound(w, r)
			return
		}
		_, _ = fmt.Fprint(w, answers[r.URL.Path])
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// growing returns reports whose totals grow by one each 10 seconds.
func growing(clients ...usage.Client) func(n int) *usage.Report {
	return func(n int) *usage.Report {
		r := &usage.Report{Seconds: 10 * float64(n)}
		for i, c := range clients {
			one := usage.Amount{Reads: 100, ReadBytes: 10 << 10, ReadTime: time.Duration(i+1) * time.Second}
			total := usage.Total{Client: c}
			for range n {
				total.Add(one)
			}
			r.Clients = append(r.Clients, total)
			r.Samples = append(r.Samples, usage.Sample{
				Seconds: r.Seconds - 1, Keyspace: c.Keyspace, Key: fmt.Appendf(nil, "img%d/a", i), Amount: one,
			})
		}
		return r
	}
}

func TestTop(t *testing.T) {
	shop, bank := usage.Client{Certificate: "ann", Keyspace: 1}, usage.Client{Address: "10.0.0.1", Keyspace: 2}
	pd := usedCluster{registration.KeyspaceData, []func(n int) *usage.Report{
		growing(shop, bank), growing(bank), func(int) *usage.Report { return nil },
	}}.start(t)
	top := func(args ...string) string {
		out, err := run(t, append([]string{"--pd", pd, "top", "--interval", "100ms"}, args...)...)
		require.NoError(t, err)
		return out
	}
	out := top()
	require.Regexp(t, `^store 3: permission denied\n`, out)
	require.Regexp(t, `(?s)KEYSPACE .*bank +│ +75 % +│ +0.30 │ +20/s │ 2 KiB/s │ +0/s │ +0 B/s │.*shop +│ +25 % +│ +0.10 │ +10/s`, out)
	require.Regexp(t, `(?s)CLIENT .*10.0.0.1 +│ +75 %.*ann +│ +25 %`, top("--by", "name"))
	require.Regexp(t, `(?s)KEYSPACE +│ KEYS THAT BEGIN WITH .*bank +│ img +│ +75 %.*shop +│ img0/a +│ +25 %`, top("--by", "prefix"))
	require.Regexp(t, `(?s)bank +│ +75 %.*\(1 others\) +│ +25 %`, top("--limit", "1"))

	var answer shownTop
	require.NoError(t, json.Unmarshal([]byte(top("-o", "json", "--limit", "1")), &answer))
	require.Equal(t, "keyspace", answer.By)
	require.Equal(t, 10.0, answer.Seconds)
	require.Equal(t, []string{"store 3: permission denied"}, answer.Silent)
	require.Len(t, answer.Lines, 1)
	require.Equal(t, "bank", answer.Lines[0].Keyspace)
	require.InDelta(t, 20, answer.Lines[0].Reads, 0.1)
}

func TestTopByTag(t *testing.T) {
	withTag := func(name string) string {
		return usedCluster{registration.KeyspaceData, []func(n int) *usage.Report{func(n int) *usage.Report {
			r := growing(usage.Client{Keyspace: 1})(n)
			part := usage.Amount{Reads: 80 * uint64(n), ReadTime: time.Duration(n) * 800 * time.Millisecond}
			r.Tags = []usage.TagTotal{{Tag: usage.Tag{Name: name, Keyspace: 1}, Amount: part}}
			return r
		}}}.start(t)
	}
	out := ctl(t, "--pd", withTag("checkout"), "top", "--interval", "100ms", "--by", "tag")
	require.Regexp(t, `(?s)KEYSPACE │ TAG .*shop +│ checkout │ +80 % .* 8.0/s .*shop +│ \(no tag\) │ +20 % .* 2.0/s`, out)
	_, err := run(t, "--pd", withTag(""), "top", "--interval", "100ms", "--by", "tag")
	require.ErrorContains(t, err, "the right admin")
}

func TestTopWithoutAnswer(t *testing.T) {
	idle := func(n int) *usage.Report { return &usage.Report{Seconds: 2 * float64(n)} }
	refuses := func(int) *usage.Report { return nil }
	for _, tc := range []struct {
		store      func(int) *usage.Report
		args, want string
	}{
		{idle, "", "no client has sent a request for 2s\n"},
		{idle, "--by keyspace", "the cluster has no keyspaces; --by name and --by prefix show who uses it"},
		{idle, "--by user", `--by is "user"; it must be keyspace, name, prefix or tag`},
		{idle, "--interval 1ms", "--interval is 1ms; it must be at least 100ms"},
		{idle, "--limit 0", "--limit is 0; it must be at least 1"},
		{refuses, "", "store 1: permission denied"},
	} {
		pd := usedCluster{registration.RawData, []func(int) *usage.Report{tc.store}}.start(t)
		out, err := run(t, append([]string{"--pd", pd, "top", "--interval", "100ms"}, strings.Fields(tc.args)...)...)
		if err != nil {
			out = err.Error()
		}
		require.Contains(t, out, tc.want)
		require.Equal(t, tc.want[:2] != "no", err != nil)
	}
}

// A store that has started again, or joined, does not distort the rates.
func TestUsageSince(t *testing.T) {
	before, after := *growing(usage.Client{})(3), *growing(usage.Client{})(1)
	used := since(before, after)
	require.Equal(t, 10.0, used.seconds)
	require.Equal(t, uint64(100), used.clients[0].Reads)
	require.Empty(t, since(after, after).clients)
	require.Empty(t, since(after, after).samples)
}
