//go:build e2e

package kvclient_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/connect"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// kind returns the name of a request's type.
func kind(req keyclient.Request) string { return fmt.Sprintf("%T", req) }

var (
	atomicKind, cleanupKind = kind(new(kvrpcpb.RawCoprocessorRequest)), kind(new(kvrpcpb.CleanupRequest))
	getKind, batchGetKind   = kind(new(kvrpcpb.GetRequest)), kind(new(kvrpcpb.BatchGetRequest))
)

// lossy loses the first request of some kinds, or its answer, and lists the requests that have had an answer.
type lossy struct {
	keyclient.Env
	mu sync.Mutex
	// arrives has the kinds, and whether the store gets the request. With refusing, Cleanup fails.
	arrives  map[string]bool
	refusing bool
	answered []string
}

func (l *lossy) Exchange(ctx context.Context, calls []keyclient.Call) {
	l.mu.Lock()
	name := kind(calls[0].Request)
	arrives, lost := l.arrives[name]
	delete(l.arrives, name)
	l.mu.Unlock()
	if l.refusing && name == cleanupKind {
		calls[0].Response = &kvrpcpb.CleanupResponse{Error: &kvrpcpb.KeyError{Abort: "refused"}}
		return
	}
	if !lost || arrives {
		l.Env.Exchange(ctx, calls)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if lost {
		calls[0] = keyclient.Call{Request: calls[0].Request, Err: io.ErrUnexpectedEOF}
	} else if calls[0].Response != nil && calls[0].Response.GetRegionError() == nil {
		l.answered = append(l.answered, name)
	}
}

func open(t *testing.T, c *shoaltest.Cluster, raw bool) (*kvclient.Client, *lossy) {
	client, err := kvclient.Open(t.Context(), connect.To(t, c.PD()), kvclient.Options{Raw: raw})
	require.NoError(t, err)
	t.Cleanup(func() { client.Close(context.Background()) })
	l := new(lossy)
	client.Intercept(func(stores keyclient.Env) keyclient.Env {
		l.Env = stores
		return l
	})
	return client, l
}

func increment(key string) *kvclient.Request {
	return &kvclient.Request{Ops: []kvclient.Op{{Kind: kvclient.Add, Key: []byte(key), By: 1}}}
}

func read(t *testing.T, client *kvclient.Client, key string) kvclient.Row {
	res, err := client.Apply(t.Context(), &kvclient.Request{Ops: []kvclient.Op{{Kind: kvclient.Get, Key: []byte(key)}}})
	require.NoError(t, err)
	return res.Rows[0]
}

func TestACommitWithoutAnAnswerIsAppliedOnce(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1), shoaltest.HTTP())
	client, l := open(t, c, false)
	for name, arrives := range map[string]bool{"committed": true, "lost": false} {
		l.arrives = map[string]bool{atomicKind: arrives}
		res, err := client.Apply(t.Context(), increment(name))
		require.NoError(t, err)
		require.Empty(t, l.arrives)
		require.Equal(t, "1", string(res.Rows[0].Value))
		require.Equal(t, res.Rows[0], read(t, client, name))
	}

	r := increment("unknown")
	r.Receipt = kvclient.ReceiptKey("ann", "1")
	l.arrives, l.refusing = map[string]bool{atomicKind: true}, true
	_, err := client.Apply(t.Context(), r)
	require.Equal(t, errcode.Undetermined, errcode.Of(err))
	for _, step := range []struct {
		keep time.Duration
		sum  string
	}{{time.Hour, "1"}, {0, "2"}} {
		require.NoError(t, client.DeleteReceipts(t.Context(), step.keep))
		found, err := client.HasReceipts(t.Context())
		require.NoError(t, err)
		require.Equal(t, step.keep > 0, found)
		res, err := client.Apply(t.Context(), r)
		require.NoError(t, err)
		require.Equal(t, step.sum, string(res.Rows[0].Value))
	}

	res, err := http.Get(c.HTTP() + "/v1/keys/unknown")
	require.NoError(t, err)
	defer res.Body.Close()
	value, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Equal(t, "2", string(value))
}

func TestASwapWithoutAnAnswerIsUndetermined(t *testing.T) {
	client, l := open(t, shoaltest.Start(t, shoaltest.Stores(1)), true)
	l.arrives = map[string]bool{kind(new(kvrpcpb.RawCASRequest)): true}
	_, err := client.Apply(t.Context(), increment("n"))
	require.Equal(t, errcode.Undetermined, errcode.Of(err))
	require.Equal(t, "1", string(read(t, client, "n").Value))
}

func TestAScanTakesSmallerStepsIfAStoreRefusesOne(t *testing.T) {
	for _, raw := range []bool{false, true} {
		t.Run(fmt.Sprint("raw=", raw), func(t *testing.T) {
			client, _ := open(t, shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
				o.Config = config.NewTestConfig()
				o.Config.Server.MaxScanRows = 10
			}), raw)
			for i := range 30 {
				_, err := client.Apply(t.Context(), increment(fmt.Sprint(i)))
				require.NoError(t, err)
			}
			s, err := client.Snapshot(t.Context(), kvclient.Level{})
			require.NoError(t, err)
			rows, more, err := client.Page(t.Context(), s, kvclient.Scan{}, 100)
			require.NoError(t, err)
			require.Len(t, rows, 30)
			require.False(t, more)

			full, admitted := errcode.Errorf(errcode.Throttled, "no memory"), 0
			_, _, err = client.Page(t.Context(), s, kvclient.Scan{Admit: func(int) error { admitted++; return full }}, 100)
			require.Equal(t, full, err)
			require.Equal(t, 1, admitted, "a scan without memory ends after its first step")
		})
	}
}

// inquiring sends the inquiries of each call that a leader has answered, and counts their answers.
type inquiring struct {
	keyclient.Env
	t       *testing.T
	leaders map[uint64]int
}

func (e *inquiring) Exchange(ctx context.Context, calls []keyclient.Call) {
	e.Env.Exchange(ctx, calls)
	if calls[0].Response == nil || calls[0].Response.GetRegionError() != nil {
		return
	}
	inquiries := calls[0].Inquiries()
	e.Env.Exchange(ctx, inquiries)
	for _, inquiry := range inquiries {
		require.NoError(e.t, inquiry.Err)
		e.leaders[inquiry.Response.GetRegionError().GetNotLeader().GetLeader().GetStoreId()]++
	}
}

// An inquiry has no epoch. If followers checked that first, calls would wait for a store that hangs.
func TestFollowersAnswerInquiriesWithTheirLeader(t *testing.T) {
	for _, raw := range []bool{false, true} {
		c := shoaltest.Start(t)
		settle.At(c.PD()).Wait(t, 3)
		client, _ := open(t, c, raw)
		e := &inquiring{t: t, leaders: map[uint64]int{}}
		client.Intercept(func(stores keyclient.Env) keyclient.Env {
			e.Env = stores
			return e
		})
		for range 100 { // a follower knows no leader during an election
			read(t, client, "k")
			if delete(e.leaders, 0); len(e.leaders) > 0 {
				break
			}
		}
		require.NotEmpty(t, e.leaders, "raw: %t", raw)
	}
}
