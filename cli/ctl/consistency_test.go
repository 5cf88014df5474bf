package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// A comparison begins at the leader that the stores name. The scheduler may still name the previous leader,
// or none, and during a transfer there is no leader for a moment.
func TestAComparisonFollowsTheLeader(t *testing.T) {
	for name, known := range map[string]*api.Peer{"the leader before": {ID: 11, StoreID: 1}, "none": nil} {
		t.Run(name, func(t *testing.T) {
			var begun atomic.Bool
			var looks atomic.Int32
			servers := statusServers{addresses: map[uint64]string{}, http: http.DefaultClient}
			region := api.Region{ID: 7, Leader: known}
			for store := uint64(1); store <= 3; store++ {
				region.Peers = append(region.Peers, api.Peer{ID: 10 + store, StoreID: store})
				s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					leads := store == 2 && looks.Load() > 3
					switch {
					case r.Method == http.MethodGet:
						looks.Add(1)
						hash := ""
						if begun.Load() {
							hash = `"consistency":{"asked":5,"index":5,"hash":"ab"}`
						}
						_, _ = fmt.Fprintf(w, `{"is_leader":%t,"peer":{%s}}`, leads, hash)
					case leads:
						begun.Store(true)
					default:
						http.Error(w, "region 7: not leader", http.StatusConflict)
					}
				}))
				t.Cleanup(s.Close)
				servers.addresses[store] = strings.TrimPrefix(s.URL, "http://")
			}
			c := servers.compare(t.Context(), region)
			require.Equal(t, "equal", c.Verdict)
			require.EqualValues(t, 5, c.Index)
		})
	}
}

// If the leader refuses a comparison, the verdict contains its reason, and the command does not ask it again.
func TestAComparisonNamesTheRefusalOfTheLeader(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			http.Error(w, "region 7 is merging", http.StatusConflict)
			return
		}
		_, _ = io.WriteString(w, `{"is_leader":true}`)
	}))
	t.Cleanup(s.Close)
	servers := statusServers{addresses: map[uint64]string{1: strings.TrimPrefix(s.URL, "http://")}, http: http.DefaultClient}
	peer := api.Peer{ID: 11, StoreID: 1}
	c := servers.compare(t.Context(), api.Region{ID: 7, Leader: &peer, Peers: []api.Peer{peer}})
	require.Equal(t, "store 1: region 7 is merging", c.Verdict)
}

// The leader answers the request before its report shows the new comparison. Until then the replicas report
// the previous one, or none.
func TestAComparisonIgnoresThePreviousOne(t *testing.T) {
	for _, previous := range []int{0, 5} {
		var looks atomic.Int32 // since the request
		looks.Store(-100)
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				looks.Store(0)
				return
			}
			applied, index, hash := 6, previous, "old"
			if looks.Add(1) > 1 {
				applied, index, hash = 8, 8, "new"
			}
			_, _ = fmt.Fprintf(w, `{"peer":{"log":{"applied":%d},"consistency":{"asked":%d,"index":%[2]d,"hash":%q}}}`,
				applied, index, hash)
		}))
		t.Cleanup(s.Close)
		servers := statusServers{addresses: map[uint64]string{1: s.Listener.Addr().String()}, http: http.DefaultClient}
		peer := api.Peer{ID: 11, StoreID: 1}
		c := servers.compare(t.Context(), api.Region{ID: 7, Leader: &peer, Peers: []api.Peer{peer}})
		require.Equal(t, "equal", c.Verdict)
		require.EqualValues(t, 8, c.Index)
		require.Equal(t, "new", c.Replicas[0].Peer.Consistency.Hash)
	}
}

// Without its interruption, the command would wait for the timeout of each further region, and --repair would
// go on rebuilding replicas.
func TestAnInterruptedCheckPrintsItsVerdictsAndFails(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	const region = `{"id":%d,"peers":[{"id":11,"store_id":1}],"leader":{"id":11,"store_id":1}}`
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/pd/api/v1/stores":
			_, _ = fmt.Fprintf(w, `{"stores":[{"store":{"id":1,"status_address":%q}}]}`, r.Host)
		case "/pd/api/v1/regions":
			_, _ = fmt.Fprintf(w, `{"regions":[`+region+","+region+","+region+"]}", 7, 8, 9)
		case "/region/7", "/region/7/consistency-check":
			_, _ = io.WriteString(w, `{"peer":{"consistency":{"asked":1,"index":1,"hash":"ab"}}}`)
		case "/region/8":
			interrupt()
			http.NotFound(w, r)
		case "/region/9":
			t.Error("the command has gone on after its interruption")
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)

	args := []string{"--pd", s.URL, "consistency-check", "--all", "-o", "json"}
	cmd := treeFor(args)
	var out bytes.Buffer
	cmd.SetOut(&out)
	cmd.SetErr(io.Discard)
	cmd.SetArgs(args)
	cmd.SilenceUsage = true
	require.ErrorContains(t, cmd.ExecuteContext(ctx), "interrupted after 1 of 3 regions")
	var found []comparison
	require.NoError(t, json.Unmarshal(out.Bytes(), &found))
	require.Len(t, found, 1)
	require.Equal(t, "equal", found[0].Verdict)
}

// A store that hangs can use up the timeout before the others are asked again. They must not look silent.
func TestAStoreThatAnswersWithoutAHashIsNotSilent(t *testing.T) {
	rows := table.NewWriter()
	comparisonRows(rows, []comparison{{Index: 5, Replicas: []replica{{StoreID: 1}, {StoreID: 2, Error: "timeout"}}}})
	require.Contains(t, rows.Render(), "1: no hash yet, 2: no answer")
}

// --repair overwrites the odd replicas, so a leader and its copy must not make the third replica odd.
func TestACopyMakesNoReplicaOdd(t *testing.T) {
	verdict := func(copied bool, hashes ...string) string {
		c := comparison{Replicas: make([]replica, len(hashes))}
		for i, hash := range hashes {
			c.Replicas[i].StoreID, c.Replicas[i].Peer.Consistency.Hash = uint64(i+1), hash
		}
		c.Replicas[2].Peer.Consistency.Copied = copied
		require.True(t, c.judge())
		return c.Verdict
	}
	require.Equal(t, "odd: store 2", verdict(false, "a", "b", "a"))
	require.Equal(t, "they differ, and there is no majority", verdict(true, "a", "b", "a"))
	require.Equal(t, "odd: store 3", verdict(true, "a", "a", "b"))
	require.Equal(t, "equal", verdict(true, "a", "a", "a"))
}

func TestACheckFailsUnlessAllReplicasAreEqual(t *testing.T) {
	const peers = `[{"id":11,"store_id":1},{"id":12,"store_id":2}]`
	store := func(hash, history string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case hash == "":
				http.Error(w, "down", http.StatusServiceUnavailable)
			case strings.HasPrefix(r.URL.Path, "/region/7"):
				_, _ = fmt.Fprintf(w, `{"peer":{"consistency":{"asked":1,"index":1,"hash":%q}}}`, hash)
			default:
				_, _ = io.WriteString(w, history)
			}
		}))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	for _, c := range []struct{ hash, outcome, check, history string }{
		{"ab", "rebuilt", "", ""},
		{"cd", "no majority", "region 7: they differ", "still differs: no majority"},
		{"", "", "region 7: not all replicas have answered", "the history is incomplete: store 2"},
	} {
		first, second := store("ab", "[]"), store(c.hash, fmt.Sprintf(`[{"outcome":%q}]`, c.outcome))
		pd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/shoal/api/v1/cluster":
				_, _ = io.WriteString(w, `{"data":"raw"}`)
			case "/pd/api/v1/stores":
				_, _ = fmt.Fprintf(w, `{"stores":[{"store":{"id":1,"status_address":%q}},{"store":{"id":2,"status_address":%q}}]}`,
					first, second)
			case "/pd/api/v1/regions":
				_, _ = io.WriteString(w, `{"regions":[{"id":7,"peers":`+peers+`,"leader":{"id":11,"store_id":1}}]}`)
			default:
				http.NotFound(w, r)
			}
		}))
		t.Cleanup(pd.Close)
		for flag, want := range map[string]string{"--all": c.check, "--history": c.history} {
			_, err := runWith("", "--pd", pd.URL, "--timeout", "1s", "consistency-check", flag)
			if want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, want)
			}
		}
	}
}
