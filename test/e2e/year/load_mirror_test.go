//go:build e2e

package year

import (
	"cmp"
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/watch"
)

// rows are values by their keys.
type rows map[string]string

// mirror is a copy of keys, which one call of watch.Follow keeps for the whole year.
type mirror struct {
	mu       sync.Mutex
	rows     rows
	resolved uint64 // 0 while the rows are incomplete
	highest  uint64
}

// startMirror starts a watcher, and a client that waits for it. Each complete state must meet the invariant.
func (y *year) startMirror(o watch.Options, invariant func(rows) error) *mirror {
	m, name, schedulers := &mirror{rows: rows{}}, "watcher of "+o.Keyspace, strings.Split(y.pd(), ",")
	f := y.secrets.of("watcher")
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = f.CA, f.Cert, f.Key
	o.Warn = func(text string) { y.clients.note(name, text) }
	y.clients.running.Go(func() {
		err := watch.Follow(y.clients.ctx, schedulers, o, func(b watch.Batch) error { return m.apply(b, invariant) })
		assert.Error(y.t, y.clients.ctx.Err(), "the %s has ended: %v", name, err)
	})
	y.clients.start(&client{name: name, pause: poll, attempt: func(ctx context.Context) error {
		now := oracle.GoTimeToTS(time.Now())
		return until(ctx, func() bool {
			m.mu.Lock()
			defer m.mu.Unlock()
			return m.resolved >= now
		})
	}})
	return m
}

func (m *mirror) apply(b watch.Batch, invariant func(rows) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range b.Reset {
		maps.DeleteFunc(m.rows, func(key, _ string) bool { return r.Contains([]byte(key)) })
	}
	for _, c := range b.Changes {
		if c.Deleted {
			delete(m.rows, string(c.Key))
		} else {
			m.rows[string(c.Key)] = string(c.Value)
		}
	}
	m.resolved, m.highest = b.Resolved, max(m.highest, b.Resolved)
	if b.Resolved == 0 {
		return nil
	}
	return cmp.Or(unless(b.Resolved == m.highest, "Resolved falls from %d to %d", m.highest, b.Resolved), invariant(m.rows))
}

func (m *mirror) state() (rows, uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.rows), m.resolved
}
