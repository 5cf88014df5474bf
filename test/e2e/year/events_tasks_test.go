//go:build e2e

package year

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// This file has the events that an administrator plans. Each follows the manual.

func (y *year) upgrade() {
	y.bin = process.Binary(y.t)
	y.restartInTurn()
	y.awaitProgress() // the services still have the previous release
	y.stop(y.services()...)
	y.start(y.services()...)
	y.awaitProgress()
	y.ctl("upgrade", "finish")
	y.startLocks()
}

// idle lets the clients rest for long enough that regions hibernate, and connections have only their pings.
func (y *year) idle() {
	y.rest()
	y.awaitTime(time.Now().Add(20 * time.Second))
	y.resume()
}

// awaitTime is for the events whose cause is that time passes.
func (y *year) awaitTime(end time.Time) {
	y.await("time to pass", func() error { return unless(time.Now().After(end), "until %s", end.Format(time.TimeOnly)) })
}

func (y *year) growByAStore() {
	m := y.addStore()
	y.start(m)
	y.awaitStore(m, "replicas on the new store", func(s api.Store) bool { return s.Status.RegionCount > 0 })
}

func (y *year) removeStore() {
	m := y.pick(y.stores)
	if len(y.stores) == 4 {
		y.growByAStore()
	}
	y.ctl("store", "drain", m.addr())
	m.up = false // a removed member may end by itself
	y.ctl("store", "delete", m.addr(), "--wait")
	y.retire(m)
	y.requireRefused(m)
}

// replaceSchedulers replaces schedulers in turn by ones at other addresses. No other process is told of them.
func (y *year) replaceSchedulers(old ...*member) {
	for _, m := range slices.Clone(old) {
		y.ctl("member", "delete", "name", m.name)
		y.retire(m)
		join := "--join=https://" + y.leader().addr()
		successor := y.addScheduler()
		successor.group = join
		y.start(successor)
		y.awaitReady(successor)
		y.awaitWell()
		y.awaitProgress()
	}
}

func (y *year) removedSchedulerReturns() {
	m := y.leader()
	y.replaceSchedulers(m)
	y.requireRefused(m)
}

// requireRefused starts a removed member with its data, as a machine does that is switched on again.
func (y *year) requireRefused(m *member) {
	y.start(m)
	m.up = false
	y.await("the end of a removed member", func() error { return unless(!m.Running(), "%s runs", m.name) })
	y.kill(m)
}

func (y *year) replaceMasterKey() {
	s := y.secrets
	s.previousKey, s.masterKey = s.masterKey, s.newKey()
	y.restartInTurn()
	y.await("all data to have the new key", func() error {
		var all []process.Encryption
		out := y.ctl("store", "encryption", "-o", "json")
		require.NoError(y.t, json.Unmarshal(out, &all))
		behind := func(e process.Encryption) bool { return e.Percent < 100 || e.MasterKey != all[0].MasterKey }
		return unless(len(all) == len(y.members()) && !slices.ContainsFunc(all, behind), "%v", all)
	})
	s.previousKey = "" // later starts must succeed without it
}

// renewCertificates replaces certificates that expire soon, and outlasts the connections that have used them.
func (y *year) renewCertificates() {
	end := time.Now().Add(40 * time.Second)
	y.secrets.issue(end)
	y.reconnect()
	y.awaitFinding("soon")
	y.secrets.issue(time.Now().Add(authority.Validity))
	y.awaitTime(end)
}

func (y *year) replaceAuthority() {
	s := y.secrets
	s.trust(s.signer.CA(), s.spare.CA())
	y.awaitProgress()
	s.signer, s.spare = s.spare, s.signer
	s.issue(time.Now().Add(authority.Validity))
	y.awaitProgress()
	s.trust(s.signer.CA())
	y.reconnect()
}

func (y *year) reconnect() {
	y.network.disconnect()
	y.admin.CloseIdleConnections()
	y.web.anonymous.CloseIdleConnections()
}

// createTenant creates a keyspace with 400 kB of data.
func (y *year) createTenant(name string) {
	y.ctl("keyspace", "create", name)
	var puts []string
	for i := range 200 {
		puts = append(puts, fmt.Sprintf(`{"op":"put","key":"%03d","value":%q}`, i, padded(i, 2000)))
	}
	y.tenant(name, "POST /batch", `{"ops":[`+strings.Join(puts, ",")+`]}`, http.StatusOK)
}

func (y *year) deleteTenant(name string) {
	y.ctl("keyspace", "disable", name)
	y.ctl("keyspace", "delete", name, "--confirm", name)
}

// replaceKeyspace deletes a keyspace, and creates another one with its name.
func (y *year) replaceKeyspace() {
	y.createTenant("shop")
	before := y.tenant("shop", "GET /scan", "", http.StatusOK)
	require.NotEmpty(y.t, before.Rows)
	y.deleteTenant("shop")
	y.ctl("keyspace", "create", "shop")
	require.Empty(y.t, y.tenant("shop", "GET /scan", "", http.StatusOK).Rows)
	y.tenant("shop", "GET /watch?prefix=0&wait=1s&from="+before.Timestamp, "", http.StatusGone)
}

func (y *year) reachQuota() {
	y.createTenant("small")
	y.ctl("keyspace", "limit", "small", "--space", "100KiB")
	y.awaitFinding("keyspace small is full")
	y.tenant("small", "PUT /keys/more", "data", http.StatusInsufficientStorage)
	y.tenant("small", "DELETE /keys/000", "", http.StatusNoContent)
	y.awaitProgress()
	y.ctl("keyspace", "limit", "small", "--space", "1GiB")
	y.tenant("small", "PUT /keys/more", "data", http.StatusNoContent)
}

func (y *year) orderlyStop() {
	all := slices.Concat(y.members(), y.services())
	y.stop(all...)
	y.start(all...)
}
