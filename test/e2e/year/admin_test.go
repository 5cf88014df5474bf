//go:build e2e

package year

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// This file has the administrator's tools: commands, pages, and waiting for their results.

// await waits until a condition returns no error. It fails at once if a process ends that must run, because
// nothing starts that process again.
func (c *cluster) await(what string, condition func() error) {
	c.t.Helper()
	var last error
	began := time.Now()
	for err := condition(); err != nil; err = condition() {
		for _, m := range c.everyone {
			require.True(c.t, !m.up || m.Running(), "%s has ended", m.name)
		}
		require.Less(c.t, time.Since(began), timeout, "waiting for %s: %v", what, err)
		last = err
		<-time.After(max(poll, min(time.Since(began)/10, time.Second)))
	}
	if took := time.Since(began); took > 5*time.Second {
		c.t.Logf("    %.0f s for %s (%.200v)", took.Seconds(), what, last)
	}
}

// tryCtl runs `shoal ctl`, and returns its standard output.
func (c *cluster) tryCtl(args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	all := slices.Concat([]string{"ctl", "--pd", c.pd()}, c.secrets.flags("admin"), args)
	out, err := exec.CommandContext(ctx, c.bin, all...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("ctl %s: %w: %s%s", strings.Join(args, " "), err, out, exit.Stderr)
	}
	return out, err
}

// ctl runs a command that must succeed at the first attempt.
func (c *cluster) ctl(args ...string) []byte {
	c.t.Helper()
	out, err := c.tryCtl(args...)
	require.NoError(c.t, err)
	return out
}

// awaitCtl repeats a command that fails until all members have reported.
func (c *cluster) awaitCtl(args ...string) {
	c.t.Helper()
	c.await("a command", func() error {
		_, err := c.tryCtl(args...)
		return err
	})
}

// page returns the body of an answer with status 200.
func (c *cluster) page(url string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
	defer cancel()
	a, err := send(ctx, c.admin, http.MethodGet, url, "")
	return a.body, cmp.Or(err, a.expect(http.StatusOK))
}

// ask reads JSON from any scheduler, and reports whether one has answered.
func (c *cluster) ask(path string, into any) bool {
	for range c.schedulers {
		body, err := c.page(c.schedulers[c.answered%len(c.schedulers)].url + path)
		if err == nil {
			return json.Unmarshal(body, into) == nil
		}
		c.answered++
	}
	return false
}

// health returns the cluster's health, which has no level if no scheduler answers.
func (c *cluster) health() api.Health {
	h := api.Health{Headline: "no scheduler answers"}
	c.ask("/shoal/api/v1/health", &h)
	return h
}

func (c *cluster) awaitWell() {
	c.t.Helper()
	c.await("good health", func() error {
		h := c.health()
		return unless(h.Level == api.Well, "%s", h.Headline)
	})
}

// awaitFinding waits until the health's headline contains a text.
func (c *cluster) awaitFinding(text string) {
	c.t.Helper()
	c.await("the finding "+strconv.Quote(text), func() error {
		h := c.health()
		return unless(h.Level != api.Well && strings.Contains(h.Headline, text), "%s", h.Headline)
	})
}

func (c *cluster) awaitSettled() {
	c.t.Helper()
	c.await("all replicas", func() error {
		problem := settle.Scheduler(c.ask).Problem(3)
		return unless(problem == "", "%s", problem)
	})
}

// awaitReady waits until a scheduler, store or gateway serves.
func (c *cluster) awaitReady(m *member) {
	c.t.Helper()
	path := "/health"
	if m.kind == "store" {
		path = "/ready"
	}
	c.await(m.name, func() error {
		_, err := c.page(m.url + path)
		return err
	})
}

// leader returns the leading scheduler.
func (c *cluster) leader() *member {
	c.t.Helper()
	var i int
	c.await("a leading scheduler", func() error {
		var leader api.Member
		c.ask(api.Prefix+"/leader", &leader)
		i = slices.IndexFunc(c.schedulers, func(m *member) bool { return m.name == leader.Name })
		return unless(i >= 0, "the leader is %q", leader.Name)
	})
	return c.schedulers[i]
}

// awaitStore waits until the scheduler lists one store at a member's address, which meets a condition.
func (c *cluster) awaitStore(m *member, what string, condition func(api.Store) bool) {
	c.t.Helper()
	c.await(what, func() error {
		var all api.Stores
		c.ask(api.Prefix+"/stores", &all)
		found := slices.DeleteFunc(all.Stores, func(s api.Store) bool { return s.Store.Address != m.addr() })
		return unless(len(found) == 1 && condition(found[0]), "the stores at %s are %v", m.addr(), found)
	})
}

// restartInTurn restarts the schedulers and stores as the guide for upgrades describes.
func (c *cluster) restartInTurn() {
	for _, m := range c.members() {
		if m.kind == "store" {
			c.ctl("store", "can-stop", m.addr(), "--wait")
		}
		c.stop(m)
		c.start(m)
		c.awaitReady(m)
	}
}
