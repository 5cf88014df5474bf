//go:build e2e

// Package operating performs the procedures of docs/operate on a cluster, while unmodified clients send
// requests. Each store and scheduler is a process.
package operating

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// calm is the time limit for a request; it is sufficient on a machine with other work.
const calm = 20 * time.Second

// All stores and schedulers are restarted, one after the other. No request fails, and none waits for long. At
// full size the load is half of the highest one, and the limit is half a second.
func TestRollingRestart(t *testing.T) {
	bin := process.Binary(t)
	kinds := map[string]func(*testing.T, *process.Cluster) request{"transactions": transactions}
	limit, measured := calm, false
	if size.Full() {
		kinds["raw"], limit, measured = rawRequests, 500*time.Millisecond, true
	}
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			c := process.StartGroup(t, bin, 3, 3)
			l, rate := newLoad(t, kind(t, c)), 200.0
			if measured {
				peak := l.peak(5 * time.Second)
				rate = peak / 2
				t.Logf("the highest load is %.0f requests per second", peak)
			}
			l.start(rate)
			l.getsOn(int64(rate))
			for i := range c.Stores {
				restart(l, c.Stores[i], fmt.Sprintf("store %d", i+1), func() bool { return c.CaughtUp(i) })
				l.getsOn(int64(rate / 2))
			}
			for i := range c.Schedulers {
				restart(l, c.Schedulers[i], fmt.Sprintf("scheduler %d", i+1), func() bool { return c.AllSchedulersUp() })
				l.getsOn(int64(rate / 2))
			}
			l.end(limit)
		})
	}
}

// restart restarts a process like `systemctl restart`.
func restart(l *load, p *process.Process, name string, up func() bool) {
	l.t.Helper()
	l.during("stopping " + name)
	p.Stop()
	l.during("starting " + name)
	p.Start()
	require.Eventually(l.t, up, patience, poll, "%s is up", name)
	l.during("after " + name)
}
