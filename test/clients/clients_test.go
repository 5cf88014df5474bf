//go:build clients

// Package clients runs TiKV's released clients for Python, Rust and Java against real processes: `make
// test-clients`. The workloads, faults and checks are the same for all, and each language adds a driver.
package clients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

const (
	// timeout limits each wait, and pace is the time between the steps of a worker.
	timeout = 3 * time.Minute
	pace    = 200 * time.Millisecond
	// successes is the number of steps that each worker must complete after each fault.
	successes = 3
)

func TestClients(t *testing.T) {
	require.NotEmpty(t, selected(), "make test-clients installs and selects the clients")
	for _, kind := range []string{raw, txn} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			withoutKeyspaces(t, kind)
		})
	}
	var tenants []language
	for _, l := range selected() {
		if l.keyspace != "" {
			tenants = append(tenants, l)
		}
	}
	if len(tenants) > 0 {
		t.Run("keyspaces with TLS", func(t *testing.T) {
			t.Parallel()
			withKeyspaces(t, tenants)
		})
	}
}

func withoutKeyspaces(t *testing.T, kind string) {
	c := startCluster(t, process.Setup{})
	c.ctl("kv", "put", "first", "1", fmt.Sprint("--txn=", kind == txn))
	for _, l := range selected() {
		l.keyspace = ""
		s := &space{l, c, kind}
		c.spaces = append(c.spaces, s)
		checkRefusals(s)
		if kind == raw {
			example := exec.CommandContext(t.Context(), l.program("example"))
			example.Env, example.Stderr = c.Command().Env, t.Output()
			out, err := example.Output()
			require.NoError(t, err, l.name)
			require.Equal(t, "hello\n", string(out), l.name)
		}
	}
	c.run()
}

func withKeyspaces(t *testing.T, tenants []language) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	var setup process.Setup
	setup.Members, err = a.Issue("cluster", "127.0.0.1")
	require.NoError(t, err)
	setup.Client, err = a.Issue("client")
	require.NoError(t, err)
	c := startCluster(t, setup)
	c.ctl("keyspace", "create", "shop")
	for _, l := range tenants {
		c.spaces = append(c.spaces, &space{l, c, raw}, &space{l, c, txn})
	}
	c.run()
}

// workload is the work of one client in its space.
type workload interface {
	// workers returns functions that may run concurrently. Each call performs one step.
	workers() []func() error
	// check compares the stored rows with the acknowledged writes, while no worker runs.
	check()
}

// run starts the workloads, leads them through all faults, and checks the data.
func (c *cluster) run() {
	for _, s := range c.spaces {
		s.split(slots) // in the last region, Rust's raw scans begin again at the first key
		s.split(slots / 2)
	}
	for _, s := range c.spaces {
		if s.kind == raw {
			c.workloads = append(c.workloads, newRawKeys(s))
			continue
		}
		b := newBank(s)
		c.workloads = append(c.workloads, b)
		if s.keyspace == "" { // client-go has one setting of TLS for the whole process
			checkDeadClient(b)
			checkDeadShoalClient(b)
		}
	}
	for _, f := range faults {
		c.survive(f)
	}
	for _, w := range c.workloads {
		w.check()
	}
}

// survive runs all workers during a fault, until each has succeeded again.
func (c *cluster) survive(f fault) {
	c.t.Log(time.Now().Format(time.TimeOnly), f.name)
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var injected atomic.Bool
	c.noScheduler.Store(f.stopsScheduler)
	for _, w := range c.workloads {
		for _, step := range w.workers() {
			running.Go(func() {
				if err := repeat(ctx, step, &injected); err != nil {
					c.t.Errorf("with %s: %v", f.name, err)
				}
			})
		}
	}
	f.inject(c)
	c.noScheduler.Store(false)
	injected.Store(true)
	running.Wait()
	require.False(c.t, c.t.Failed())
}

// repeat performs steps until enough of those that began after the fault have succeeded.
func repeat(ctx context.Context, step func() error, injected *atomic.Bool) error {
	tick := time.Tick(pace)
	for left := successes; left > 0; <-tick {
		counts := injected.Load()
		err := step()
		switch {
		case err != nil && !temporary(err):
			return err
		case ctx.Err() != nil:
			return errors.Join(ctx.Err(), err)
		case err == nil && counts:
			left--
		}
	}
	return nil
}
