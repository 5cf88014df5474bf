package pdapi

import (
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func serve(t *testing.T, code int, answers map[string]string) *Client {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := answers[r.URL.RequestURI()]
		if !ok {
			t.Errorf("nobody expected %s", r.URL.RequestURI())
		}
		w.WriteHeader(code)
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(s.Close)
	c, err := New(strings.TrimPrefix(s.URL, "http://"))
	require.NoError(t, err)
	return c
}

// The error for the address of a store says that it is not a scheduler.
func TestAStoreIsNoScheduler(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := grpc.NewServer()
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	for checked := 0; checked < 100; { // the store or the client may send first
		c, err := New(l.Addr().String())
		require.NoError(t, err)
		_, err = c.Stores(t.Context())
		require.Error(t, err)
		// Rarely, package net/http closes the connection just before it writes the request, and drops the cause.
		// A scheduler that stops causes the same error.
		if strings.Contains(err.Error(), net.ErrClosed.Error()) {
			continue
		}
		checked++
		require.ErrorContains(t, err, "no scheduler answers at http://"+l.Addr().String()+", but something else, maybe a store")
	}
}

// If a scheduler refuses the client's certificate, the error names it, whether or not the request was already
// sent.
func TestARefusedCertificateIsNamed(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	member, err := a.Issue("member", "127.0.0.1")
	require.NoError(t, err)
	member.AllowedNames = []string{"member"}
	guest, err := a.Issue("guest", "127.0.0.1")
	require.NoError(t, err)
	security, err := rpc.NewSecurity(member, zap.NewNop())
	require.NoError(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := http.Server{Handler: http.NotFoundHandler()}
	go func() { _ = s.Serve(security.HTTP(l)) }()
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	for range 100 {
		c, err := NewSecure(l.Addr().String(), guest)
		require.NoError(t, err)
		_, err = c.Stores(t.Context())
		require.ErrorContains(t, err, "no secure connection to the scheduler at https://"+l.Addr().String()+
			": the server refuses the certificate 'guest' of this side")
	}

	down, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, down.Close())
	for endpoints, all := range map[string]bool{
		l.Addr().String(): true, l.Addr().String() + "," + down.Addr().String(): false,
	} {
		c, err := NewSecure(endpoints, guest)
		require.NoError(t, err)
		_, err = c.Stores(t.Context())
		var unreachable *UnreachableError
		require.ErrorAs(t, err, &unreachable)
		require.Equal(t, all, unreachable.AllRefuse(), endpoints)
	}
}

func TestAnswersAreRead(t *testing.T) {
	region := `{"id":2,"start_key":"","end_key":"6B","epoch":{"conf_ver":1,"version":7},` +
		`"peers":[{"role_name":"Voter","id":3,"store_id":1}],"leader":{"role_name":"Voter","id":3,"store_id":1},"approximate_size":1,"approximate_keys":100}`
	store := `{"store":{"id":1,"address":"a:1","status_address":"a:2","state_name":"Up","labels":[{"key":"zone","value":"z"}]},` +
		`"status":{"capacity":"1GiB","leader_count":4,"region_count":5}}`
	c := serve(t, http.StatusOK, map[string]string{
		"/pd/api/v1/stores":                   `{"count":1,"stores":[` + store + `]}`,
		"/pd/api/v1/store/1":                  store,
		"/pd/api/v1/regions":                  `{"count":1,"regions":[` + region + `]}`,
		"/pd/api/v1/region/id/2":              region,
		"/pd/api/v1/region/key/00?format=hex": region,
	})
	ctx := context.Background()
	stores, err := c.Stores(ctx)
	require.NoError(t, err)
	require.Len(t, stores, 1)
	one, err := c.Store(ctx, 1)
	require.NoError(t, err)
	require.Equal(t, stores[0], one)
	require.Equal(t, "a:1", one.Store.Address)
	require.Equal(t, "Up", one.Store.StateName)
	require.Equal(t, []*metapb.StoreLabel{{Key: "zone", Value: "z"}}, one.Store.Labels)
	require.Equal(t, 4, one.Status.LeaderCount)

	regions, err := c.Regions(ctx)
	require.NoError(t, err)
	require.Len(t, regions, 1)
	for _, get := range []func() (api.Region, error){
		func() (api.Region, error) { return c.Region(ctx, 2) },
		func() (api.Region, error) { return c.RegionOf(ctx, []byte{0}) },
	} {
		r, err := get()
		require.NoError(t, err)
		require.Equal(t, regions[0], r)
	}
	require.Equal(t, api.Key("k"), regions[0].EndKey)
	require.EqualValues(t, 7, regions[0].Epoch.Version)
	require.Equal(t, &api.Peer{ID: 3, StoreID: 1, RoleName: "Voter"}, regions[0].Leader)
}

func TestRefusalsCarryTheReason(t *testing.T) {
	c := serve(t, http.StatusNotFound, map[string]string{"/pd/api/v1/store/9": `"store 9 not found"`})
	_, err := c.Store(context.Background(), 9)
	var refused *Error
	require.True(t, stderrors.As(err, &refused))
	require.Equal(t, &Error{404, "store 9 not found"}, refused)
}

func TestTheNextEndpointIsAsked(t *testing.T) {
	follower := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, `"not leader"`)
	}))
	defer follower.Close()
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_,
			_ = io.WriteString(w, `{"stores":[]}`)
	}))
	defer leader.Close()
	gone := httptest.NewServer(http.NotFoundHandler())
	gone.Close()

	c, err := New(gone.URL + "," + follower.URL + "," + leader.URL)
	require.NoError(t, err)
	_, err = c.Stores(context.Background())
	require.NoError(t, err)

	c, err = New(follower.URL)
	require.NoError(t, err)
	_, err = c.Stores(context.Background())
	require.EqualError(t, err, "the scheduler answers 503: not leader")

	c, err = New(gone.URL)
	require.NoError(t, err)
	_, err = c.Stores(context.Background())
	require.ErrorContains(t, err, "is it running")
}

func TestAddresses(t *testing.T) {
	for _, bad := range []string{"", "here", "http://here", "a:1,"} {
		_, err := New(bad)
		require.ErrorContains(t, err, "must be host:port", bad)
	}
}

func TestTheGroup(t *testing.T) {
	one, two := `{"name":"a","member_id":1,"peer_urls":["p"],"client_urls":["c"]}`,
		`{"name":"b","member_id":18446744073709551615}`
	answers := map[string]string{
		"GET /pd/api/v1/members": `{"header":{"cluster_id":7},"members":[` + one + `,` + two + `],"leader":` +
			two + `}`,
		"GET /pd/api/v1/leader":                 two,
		"GET /pd/api/v1/health":                 `[{"member_id":1,"health":true},{"member_id":2,"health":false}]`,
		"POST /pd/api/v1/leader/resign":         `"resigned"`,
		"POST /pd/api/v1/leader/transfer/a%2Fb": `"moved"`,
		"DELETE /pd/api/v1/members/name/a":      `"removed a"`,
		"DELETE /pd/api/v1/members/id/1":        `"removed 1"`,
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == api.Prefix+"/ping" {
			return
		}
		body, ok := answers[r.Method+" "+r.URL.RequestURI()]
		if !ok {
			t.Errorf("nobody expected %s %s", r.Method, r.URL.RequestURI())
		}
		_, _ = io.WriteString(w, body)
	}))
	defer s.Close()
	c, err := New(s.URL)
	require.NoError(t, err)
	ctx := context.Background()
	group, err := c.Members(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 7, group.Header.ClusterID)
	require.Equal(t, api.Member{Name: "a", ID: 1, PeerURLs: []string{"p"}, ClientURLs: []string{"c"}}, group.Members[0])
	leader, err := c.Leader(ctx)
	require.NoError(t, err)
	require.Equal(t, *group.Leader, leader)
	health, err := c.Health(ctx)
	require.NoError(t, err)
	require.Equal(t, []api.MemberHealth{{ID: 1, Health: true}, {ID: 2, Health: false}}, health)
	for want, ask := range map[string]func() (string, error){
		"resigned":  func() (string, error) { return c.Resign(ctx) },
		"moved":     func() (string, error) { return c.TransferLeader(ctx, "a/b") },
		"removed a": func() (string, error) { return c.RemoveMember(ctx, "a") },
		"removed 1": func() (string, error) { return c.RemoveMemberID(ctx, 1) },
	} {
		said, err := ask()
		require.NoError(t, err)
		require.Equal(t, want, said)
	}
}

// Each change of a drain is reported, and the reason why it does not end is reported once.
func TestADrainSaysWhatItWaitsFor(t *testing.T) {
	asked := 0
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/shoal/api/v1/explain/balance" {
			_, _ = io.WriteString(w, `{"drains":[{"store":3,"stays":"elsewhere"},{"store":4,"stays":"no place","do":"make one"}]}`)
			return
		}
		asked++
		state := map[bool]string{true: "Offline", false: "Tombstone"}[asked < 4]
		_, _ = fmt.Fprintf(w, `{"store":{"id":4,"state_name":%q},"status":{"region_count":%d}}`, state, max(1, 3-asked))
	}))
	defer s.Close()
	c, err := New(s.URL)
	require.NoError(t, err)
	var told []string
	require.NoError(t, c.WaitDrained(t.Context(), 4, func(left string) { told = append(told, left) }))
	require.Equal(t, []string{
		"store 4: 2 regions left, it leads 0", "no place. What to do: make one", "store 4: 1 region left, it leads 0",
	}, told)
}

// A leader does not remove itself: it is relieved first, and removed when another one leads.
func TestALeaderIsRelievedBeforeItsRemoval(t *testing.T) {
	var asked []string
	// Twice no member leads for a while: after the leader has resigned, and after a member has refused the
	// removal.
	leaders := []string{`{"name":"a"}`, `{"name":"a"}`, "", `{"name":"b"}`, "", `{"name":"b"}`}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			asked = append(asked, r.Method+" "+strings.TrimPrefix(r.URL.Path, "/pd/api/v1"))
			if len(asked) == 2 { // the member that got the request does not know the new leader yet
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			_, _ = io.WriteString(w, `"done"`)
			return
		}
		leader := leaders[0]
		leaders = leaders[min(1, len(leaders)-1):]
		if leader == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = io.WriteString(w, leader)
	}))
	defer s.Close()
	c, err := New(s.URL)
	require.NoError(t, err)
	said, err := c.RemoveMember(context.Background(), "a")
	require.NoError(t, err)
	require.Equal(t, "done", said)
	require.Equal(t, []string{"POST /leader/resign", "DELETE /members/name/a", "DELETE /members/name/a"}, asked)
}

// A defragmentation may take longer than other requests.
func TestADefragmentationHasNoDeadline(t *testing.T) {
	c, err := New("127.0.0.1:1")
	require.NoError(t, err)
	limited := map[string]bool{}
	c.http.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
		_, limited[r.URL.Path] = r.Context().Deadline()
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
	})
	_, err = c.Defragment(t.Context(), api.Member{ClientURLs: []string{"http://127.0.0.1:1"}})
	require.NoError(t, err)
	_, err = c.Members(t.Context())
	require.NoError(t, err)
	require.Equal(t, map[string]bool{"/shoal/api/v1/defrag": false, "/pd/api/v1/members": true}, limited)
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// Ages are measured by the scheduler's clock, from which this machine's may differ.
func TestTheSchedulersClock(t *testing.T) {
	for _, ahead := range []time.Duration{-time.Hour, 0, 8 * time.Hour} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", time.Now().Add(ahead).UTC().Format(http.TimeFormat))
			_, _ = io.WriteString(w, "{}")
		}))
		c, err := New(strings.TrimPrefix(s.URL, "http://"))
		require.NoError(t, err)
		_, err = c.Cluster(t.Context())
		require.NoError(t, err)
		require.WithinDuration(t, time.Now().Add(ahead), c.Now(), time.Minute)
		s.Close()
	}
}

func TestAClusterWithoutStoresAdvisesOurCommand(t *testing.T) {
	c := serve(t, http.StatusInternalServerError, map[string]string{
		api.Prefix + "/stores": `"[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped, please start TiKV first"`,
	})
	require.EqualError(t, c.get(t.Context(), "/stores", nil), "the cluster has no store yet; start one with `shoal store`")
}

// A client that gave up first would never learn which regions are still missing.
func TestASplitOutlastsTheWaitOfTheScheduler(t *testing.T) {
	c := serve(t, http.StatusOK, map[string]string{api.Prefix + "/regions/split": `{"new-region-ids":[7]}`})
	began := time.Now()
	c.http.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
		deadline, _ := r.Context().Deadline()
		require.Greater(t, deadline.Sub(began), api.SplitWait+time.Second)
		return http.DefaultTransport.RoundTrip(r)
	})
	regions, err := c.SplitRegions(t.Context(), [][]byte{[]byte("a"), []byte("b")})
	require.NoError(t, err)
	require.Equal(t, []uint64{7}, regions)
}
