//go:build e2e

package operating

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

const (
	clients = 64
	keys    = 50 // of each client
	// patience is the timeout of one request, and of everything that a test waits for.
	patience = time.Minute
	poll     = 20 * time.Millisecond
)

// request is one request of a client; n counts the client's requests.
type request func(ctx context.Context, client, n int) error

// rawRequests alternate between writes and reads.
func rawRequests(t *testing.T, c *process.Cluster) request {
	client, err := rawkv.NewClient(t.Context(), strings.Split(c.PD(), ","), config.Security{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return func(ctx context.Context, id, n int) error {
		key := fmt.Appendf(nil, "%02d/%04d", id, n/2%keys)
		if n%2 == 0 {
			return client.Put(ctx, key, fmt.Append(nil, n))
		}
		value, err := client.Get(ctx, key)
		if err == nil && string(value) != fmt.Sprint(n-1) {
			return fmt.Errorf("%s is %q after %d was written", key, value, n-1)
		}
		return err
	}
}

// transactions read a key and write it. They take two timestamps each, and check that the first is greater
// than all earlier ones.
func transactions(t *testing.T, c *process.Cluster) request {
	client, err := txnkv.NewClient(strings.Split(c.PD(), ","))
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	var latest atomic.Uint64
	return func(ctx context.Context, id, n int) error {
		floor := latest.Load()
		txn, err := client.Begin()
		if err != nil {
			return fmt.Errorf("begin: %w", err)
		}
		if txn.StartTS() <= floor {
			return fmt.Errorf("timestamp %d after %d", txn.StartTS(), floor)
		}
		for now := floor; now < txn.StartTS() && !latest.CompareAndSwap(now, txn.StartTS()); {
			now = latest.Load()
		}
		key := fmt.Appendf(nil, "%02d/%04d", id, n%keys)
		value, err := txn.Get(ctx, key)
		switch {
		case n < keys: // not written yet
		case err != nil:
			return fmt.Errorf("get: %w", err)
		case string(value.Value) != fmt.Sprint(n-keys):
			return fmt.Errorf("%s is %q after %d was written", key, value.Value, n-keys)
		}
		if err := txn.Set(key, fmt.Append(nil, n)); err != nil {
			return err
		}
		return txn.Commit(ctx)
	}
}

// load measures what clients notice while an administrator works.
type load struct {
	t     *testing.T
	do    request
	next  [clients]int // the clients' next requests
	stop  chan struct{}
	ended sync.WaitGroup
	done  atomic.Int64
	// doing is the administrator's present action.
	doing atomic.Pointer[string]

	mu      sync.Mutex
	failed  []string
	longest map[string]time.Duration // by the action at that time
}

func newLoad(t *testing.T, do request) *load {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()}) // the library's logger
	l := &load{t: t, do: do}
	l.during("nothing")
	return l
}

// start sends requests until end: rate requests per second, or as many as the clients can if rate is 0. The
// duration of a request starts at the time when it was due.
func (l *load) start(rate float64) {
	l.stop, l.longest = make(chan struct{}), map[string]time.Duration{}
	began := time.Now()
	for id := range clients {
		l.ended.Go(func() {
			for i := 0; ; i++ {
				due := time.Now()
				if rate > 0 {
					due = began.Add(time.Duration(float64(i*clients+id) / rate * float64(time.Second)))
				}
				select {
				case <-l.stop:
					return
				case <-time.After(time.Until(due)):
				}
				l.send(id, due)
			}
		})
	}
}

func (l *load) send(id int, due time.Time) {
	during := *l.doing.Load()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	err := l.do(ctx, id, l.next[id])
	took := time.Since(due)
	l.next[id]++
	l.done.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.longest[during] = max(l.longest[during], took)
	if err != nil {
		l.failed = append(l.failed, fmt.Sprintf("%s: %v", during, err))
	}
}

// peak returns the number of requests in a second without a limit.
func (l *load) peak(d time.Duration) float64 {
	before := l.done.Load()
	l.start(0)
	time.AfterFunc(d, func() { close(l.stop) })
	l.ended.Wait()
	return float64(l.done.Load()-before) / d.Seconds()
}

// during sets the administrator's present action.
func (l *load) during(what string) { l.doing.Store(&what) }

// getsOn waits until the clients have done some more requests.
func (l *load) getsOn(requests int64) {
	l.t.Helper()
	before := l.done.Load()
	require.Eventually(l.t, func() bool { return l.done.Load() > before+requests }, patience, poll, "the clients get on")
}

// end ends the load. No request may have failed, or taken longer than limit.
func (l *load) end(limit time.Duration) {
	l.t.Helper()
	close(l.stop)
	l.ended.Wait()
	require.Empty(l.t, l.failed)
	for during, longest := range l.longest {
		l.t.Logf("%9v  %s", longest.Round(time.Millisecond), during)
		if longest > limit {
			l.t.Errorf("a request took %v; at most %v is allowed", longest, limit)
		}
	}
}
