//go:build e2e

package year

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/wait"
)

// client repeats one operation, and measures how long each takes with all its attempts.
type client struct {
	name  string
	pause time.Duration
	// attempt returns an error if it should be repeated. It fails the test itself after a wrong answer.
	attempt func(context.Context) error
	// lockTTL is how long the client may also wait for a lock whose holder has left.
	lockTTL time.Duration
	// direct is set if it uses TiKV's client, which cannot follow the restore into another cluster.
	direct bool

	// The mutex of clients guards these fields.
	resting, busy bool
	done          int
	longest       time.Duration
}

// clients owns the goroutines of all loads.
type clients struct {
	t       *testing.T
	ctx     context.Context
	cancel  func()
	running sync.WaitGroup
	log     *os.File

	mu  sync.Mutex
	all []*client
}

// attemptTimeout is far above longestWait, so that the test's own repetition hides no request that hangs.
const attemptTimeout = time.Minute

func newClients(t *testing.T, logs string) *clients {
	log, err := os.Create(filepath.Join(logs, "clients.log"))
	require.NoError(t, err)
	cs := &clients{t: t, log: log}
	cs.ctx, cs.cancel = context.WithCancel(t.Context())
	t.Cleanup(func() {
		cs.stop()
		log.Close()
	})
	return cs
}

func (cs *clients) stop() {
	cs.cancel()
	cs.running.Wait()
}

// note logs a failure that is no wrong answer.
func (cs *clients) note(who string, what any) {
	fmt.Fprintf(cs.log, "%s %s: %.600v\n", time.Now().Format(time.StampMilli), who, what)
}

// repeat calls attempt until it succeeds. It returns an error only when the clients are stopped.
func (cs *clients) repeat(who string, attempt func(context.Context) error) error {
	for err := attempt(cs.ctx); err != nil; err = attempt(cs.ctx) {
		cs.note(who, err)
		if !wait.Sleep(cs.ctx, poll) {
			return err
		}
	}
	return nil
}

func (cs *clients) start(c *client) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.all = append(cs.all, c)
	cs.running.Go(func() {
		for wait.Sleep(cs.ctx, c.pause) {
			cs.operate(c)
		}
	})
}

func (cs *clients) operate(c *client) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.resting {
		return
	}
	c.busy = true
	cs.mu.Unlock()
	began := time.Now()
	cs.repeat(c.name, c.attempt)
	took := time.Since(began)
	if took > longestWait/4+c.lockTTL {
		cs.note(c.name, "has waited for "+took.String())
	}
	cs.mu.Lock()
	c.busy, c.done, c.longest = false, c.done+1, max(c.longest, took)
}

func (cs *clients) each(visit func(*client)) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.all {
		visit(c)
	}
}

// waited is the longest operation of a client.
type waited struct {
	client *client
	took   time.Duration
}

// takeWaits returns the waits since its last call, the longest first.
func (cs *clients) takeWaits() (all []waited) {
	cs.each(func(c *client) {
		all = append(all, waited{c, c.longest})
		c.longest = 0
	})
	slices.SortFunc(all, func(a, b waited) int { return cmp.Compare(b.took, a.took) })
	return all
}

func (y *year) awaitClients(what string, condition func(*client) bool) {
	y.t.Helper()
	y.await(what, func() error {
		var late []string
		y.clients.each(func(c *client) {
			if !condition(c) {
				late = append(late, c.name)
			}
		})
		return unless(late == nil, "%s", strings.Join(late, ", "))
	})
}

// awaitProgress waits until each client has begun and completed another operation.
func (y *year) awaitProgress() {
	y.t.Helper()
	begun := make(map[*client]int)
	y.clients.each(func(c *client) {
		begun[c] = c.done
		if c.busy {
			begun[c]++
		}
	})
	y.awaitClients("progress of the clients", func(c *client) bool { return c.done > begun[c] })
}

// rest lets the clients complete their operations, and begin no others until resume.
func (y *year) rest() {
	y.t.Helper()
	y.clients.each(func(c *client) { c.resting = true })
	y.awaitClients("the clients to rest", func(c *client) bool { return !c.busy })
}

func (y *year) resume() { y.clients.each(func(c *client) { c.resting = false }) }

// until waits for a condition on a client's goroutine.
func until(ctx context.Context, condition func() bool) error {
	for ctx.Err() == nil && !condition() {
		wait.Sleep(ctx, poll/5)
	}
	return ctx.Err()
}

// padded returns a value that begins with a number, and number reads that. An absent value counts as 0.
func padded(n, length int) []byte { return fmt.Appendf(nil, "%-*d", length, n) }

func number[T string | []byte](value T) int {
	n, _ := strconv.Atoi(strings.Trim(string(value), ` "`))
	return n
}
