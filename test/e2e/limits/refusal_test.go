//go:build e2e

package limits

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

const (
	// promptly is the time in which a port refuses, and serves another client. Only the full size asserts it,
	// because the small size runs beside other tests.
	promptly = time.Second
	patience = time.Minute
)

// otherHost dials from a second loopback address. A port whose connections are all busy makes room only for
// another host.
var otherHost = net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}

// A bystander is another client. It makes one request on a new connection from otherHost.
type bystander func(context.Context) error

// served returns the time until the bystander has an answer. It repeats its request, as real clients do: a
// full port may evict a connection that has not yet sent one.
func (c bystander) served(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	began := time.Now()
	for again := time.Tick(10 * time.Millisecond); ; <-again {
		if err := c(ctx); err == nil || ctx.Err() != nil {
			return time.Since(began), err
		}
	}
}

// flood collects the refusals of the attempts to exceed one limit.
type flood struct {
	mu       sync.Mutex
	refusals map[string]int
	// times has the duration of each refused attempt.
	times []time.Duration
}

// try makes an attempt, whose error is a refusal.
func (f *flood) try(attempt func() error) {
	began := time.Now()
	if err := attempt(); err != nil {
		took := time.Since(began)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.refusals[strings.TrimSpace(err.Error())]++
		f.times = append(f.times, took)
	}
}

// each makes n attempts at the same time.
func (f *flood) each(n int, attempt func() error) {
	var all sync.WaitGroup
	for range n {
		all.Go(func() { f.try(attempt) })
	}
	all.Wait()
}

// refusal is what a port answers beyond a limit.
type refusal struct {
	// text is a regular expression with the limit. It is empty if the port refuses nothing, and closes idle
	// connections instead.
	text string
	// closes is set if the port closes the connection. A client that is still writing may then see only that.
	closes bool
	// overlap is set if the attempts exceed the limit only together. Few of them may happen to arrive one after
	// the other. Only the first refusal must be prompt: it brings the others back within the limit for a while.
	overlap bool
	// upload is the time allowed for sending the data that the port must read before the limit is reached.
	upload time.Duration
}

// exceed runs a load as a subtest, while the bystander makes requests. Its last request begins after
// the load has returned, and before the load's connections and streams end with the subtest.
func (c bystander) exceed(t *testing.T, limit string, want refusal, load func(*testing.T, *flood)) {
	t.Run(limit, func(t *testing.T) {
		var meanwhile sync.WaitGroup
		var longest time.Duration
		loaded := make(chan struct{})
		meanwhile.Go(func() {
			for last := false; !last; {
				select {
				case <-loaded:
					last = true
				case <-time.After(50 * time.Millisecond):
				}
				took, err := c.served(t.Context())
				if longest = max(longest, took); !assert.NoError(t, err, "another client") {
					return
				}
			}
		})
		f := &flood{refusals: make(map[string]int)}
		func() {
			defer meanwhile.Wait()
			defer close(loaded)
			load(t, f)
		}()
		var refused time.Duration
		if len(f.times) > 0 {
			if refused = slices.Max(f.times); want.overlap {
				refused = slices.Min(f.times)
			}
		}
		t.Logf("%d refusals, after %v; another client waited at most %v", len(f.times), refused, longest)
		want.check(t, f.refusals)
		if size.Full() {
			require.Less(t, refused, want.upload+promptly, "the time until a refusal")
			require.Less(t, longest, promptly, "the longest wait of another client")
		}
	})
}

func (r refusal) check(t *testing.T, refusals map[string]int) {
	t.Helper()
	if r.text == "" || r.overlap && !size.Full() {
		return
	}
	require.NotEmpty(t, refusals)
	if r.closes {
		require.Regexp(t, r.text, fmt.Sprint(refusals))
		return
	}
	for text := range refusals {
		require.Regexp(t, r.text, text)
	}
}
