//go:build e2e

package year

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/watch"
)

// cache is the load of raw keys. One client overwrites keys with rising numbers, and another one writes keys
// that expire.
type cache struct {
	t      *testing.T
	client *rawkv.Client
	// sessions are the keys with a TTL, the oldest first.
	sessions []session

	mu      sync.Mutex
	entries map[string]entry
}

// entry has the bounds of a key's number.
type entry struct {
	least, most int
	// failed is set once a put has failed. That put may still arrive, so least stops rising.
	failed bool
}

type session struct {
	key            []byte
	sent, answered time.Time
}

const cacheKeys, sessionTTL = 200, 30 * time.Second

func (y *year) startCache() {
	c := &cache{t: y.t, entries: make(map[string]entry)}
	y.cache = c
	c.open(y.cluster)
	y.t.Cleanup(func() {
		y.clients.stop()
		c.close()
	})
	y.await("the first raw key", func() error { return c.expire(y.t.Context()) })
	y.clients.start(&client{name: "raw writer", pause: poll, attempt: c.overwrite, direct: true})
	y.clients.start(&client{name: "raw TTL writer", pause: 2 * poll, attempt: c.expire, direct: true})
	m := y.startMirror(watch.Options{Keyspace: "cache", Prefix: []byte("entry/")}, func(rows) error { return nil })
	y.checks = append(y.checks, func() {
		before, now := c.bounds(), oracle.GoTimeToTS(time.Now())
		var copied rows
		y.await("the cache's mirror", func() error {
			var resolved uint64
			copied, resolved = m.state()
			return unless(resolved > now, "it is at %d", resolved)
		})
		for key, after := range c.bounds() {
			c.checkValue("the mirror's "+key, number(copied[key]), before[key].least, after.most)
		}
	})
}

func (c *cache) open(at *cluster) {
	at.await("a client of the cache", func() (err error) {
		c.client, err = rawclient.OpenIn(c.t.Context(), "cache", at.pd(), at.secrets.of("program"), false)
		return err
	})
}

func (c *cache) close() {
	if c.client != nil {
		c.client.Close()
	}
	c.client = nil
}

func (c *cache) bounds() map[string]entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.entries)
}

func (c *cache) set(key string, e entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries[key] = e
}

// rewind accepts earlier values after a restore, because the log of a backup has no raw keys.
func (c *cache) rewind() {
	c.sessions = nil
	for key, e := range c.bounds() {
		c.set(key, entry{most: e.most})
	}
}

func (c *cache) checkValue(key string, n, least, most int) {
	assert.True(c.t, least <= n && n <= most, "%s is %d, and must be from %d to %d", key, n, least, most)
}

func (c *cache) overwrite(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	key := fmt.Sprintf("entry/%03d", rand.N(cacheKeys))
	value, err := c.client.Get(ctx, []byte(key))
	if err != nil {
		return err
	}
	e := c.bounds()[key]
	c.checkValue(key, number(value), e.least, e.most)
	e.most++
	c.set(key, e)
	err = c.client.Put(ctx, []byte(key), padded(e.most, 2000))
	e.failed = e.failed || err != nil
	if !e.failed {
		e.least = e.most
	}
	c.set(key, e)
	return err
}

// expire writes a key with a TTL, and checks that an earlier one expires neither early nor late.
func (c *cache) expire(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	s := session{key: fmt.Appendf(nil, "session/%d", time.Now().UnixNano()), sent: time.Now()}
	if err := c.client.PutWithTTL(ctx, s.key, padded(1, 300), uint64(sessionTTL.Seconds())); err != nil {
		return err
	}
	s.answered = time.Now()
	c.sessions = append(c.sessions[max(0, len(c.sessions)-100):], s)
	s = c.sessions[rand.N(len(c.sessions))]
	age := time.Since(s.answered)
	value, err := c.client.Get(ctx, s.key)
	const rounding = 2 * time.Second
	switch {
	case err != nil:
	case value == nil:
		assert.Greater(c.t, time.Since(s.sent), sessionTTL-rounding, "%s has expired early", s.key)
	default:
		assert.Less(c.t, age, sessionTTL+rounding, "%s has not expired", s.key)
	}
	return err
}
