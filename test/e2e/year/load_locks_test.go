//go:build e2e

package year

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const leaseTTL = 3 * time.Second

// fencedCounter is the load of leases. Contenders take one lock in turn, and count under its token.
type fencedCounter struct {
	*web
	mu sync.Mutex
	// tokens has the token of each acknowledged addition, by its result.
	tokens map[int]int
}

type contender struct {
	*fencedCounter
	turns int
	// former is the token of its previous turn.
	former int
	// lease cannot end before safeUntil.
	lease     string
	safeUntil time.Time
}

func (y *year) startLocks() {
	y.await("the gateway to offer leases", func() error {
		a, err := send(y.t.Context(), y.admin, http.MethodPost, y.web.url+"/leases", `{"ttl":"2s"}`)
		return cmp.Or(err, a.expect(http.StatusOK, http.StatusCreated))
	})
	f := &fencedCounter{web: y.web, tokens: make(map[int]int)}
	for _, name := range []string{"first contender", "second contender"} {
		c := &contender{fencedCounter: f}
		y.clients.start(&client{name: name, pause: time.Second, attempt: c.turn, lockTTL: leaseTTL})
	}
	y.checks = append(y.checks, func() { y.await("the fenced counter", f.check) })
}

// check returns an error while an addition has no acknowledgment. The tokens must rise with the counter.
func (f *fencedCounter) check() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n := 1; n <= len(f.tokens); n++ {
		if f.tokens[n] == 0 {
			return fmt.Errorf("no contender has raised the fenced counter to %d", n)
		}
		require.Greater(f.t, f.tokens[n], f.tokens[n-1], "the token of addition %d", n)
	}
	return nil
}

// add adds to the counter, and reports whether the token was still valid.
func (f *fencedCounter) add(token int) (bool, error) {
	const request = `{"checks":[{"key":"lock/a","version":"%d"}],"ops":[{"op":"add","key":"fenced","by":"1"}]}`
	a, err := f.call("POST /atomic", fmt.Sprintf(request, token), once(), http.StatusPreconditionFailed)
	if err != nil || a.status != http.StatusOK {
		return false, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n := number(a.Results[0].Value)
	assert.Zero(f.t, f.tokens[n], "the fenced counter has reached %d twice", n)
	f.tokens[n] = token
	return true, nil
}

func (c *contender) turn(context.Context) error {
	token, err := c.lock()
	if err != nil {
		return err
	}
	valid, err := c.add(token)
	if err != nil {
		return err
	}
	if !valid {
		return c.leaseEnded()
	}
	former := c.former
	c.former = token
	c.turns++
	if c.turns%10 != 0 {
		_, err = c.call("DELETE /leases/"+c.lease, "", nil, http.StatusNotFound)
		return err
	}
	// The contender acts like a program that was paused: it uses an old token, and lets its lease expire.
	valid, err = c.add(former)
	assert.False(c.t, valid, "token %d was accepted after token %d", former, token)
	return err
}

// lock takes the lock with a new lease, and returns the token.
func (c *contender) lock() (int, error) {
	c.safeUntil = time.Now().Add(leaseTTL)
	a, err := c.call("POST /leases", fmt.Sprintf(`{"ttl":%q}`, leaseTTL), nil)
	c.lease = a.ID
	for err == nil && a.status != http.StatusNotFound {
		a, err = c.call("PUT /keys/lock/a?wait=1s&lease="+c.lease, "held", []string{"If-None-Match", "*"},
			http.StatusNotFound, http.StatusPreconditionFailed)
		if err != nil || a.status == http.StatusNoContent {
			return number(a.etag), err
		}
		sent, ended := time.Now(), a.status == http.StatusNotFound
		a, err = c.call("POST /leases/"+c.lease+"/renew", "", nil, http.StatusNotFound)
		if a.status == http.StatusOK {
			assert.False(c.t, ended, "lease %s was renewed after its end", c.lease)
			c.safeUntil = sent.Add(leaseTTL)
		}
	}
	if err != nil {
		return 0, err
	}
	return 0, c.leaseEnded()
}

// leaseEnded checks that the lease has lasted for its TTL, and returns the error of this turn.
func (c *contender) leaseEnded() error {
	assert.Negative(c.t, time.Until(c.safeUntil), "lease %s has ended early", c.lease)
	return fmt.Errorf("lease %s has ended", c.lease)
}
