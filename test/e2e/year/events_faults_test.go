//go:build e2e

package year

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// These are parts of the health's headline.
const (
	silentStore     = "stores does not report"
	cutOffStore     = "cut off from the other stores"
	silentScheduler = "schedulers does not answer"
)

// endure lets a fault last until the health names it, and all clients work in spite of it.
func (y *year) endure(finding string) {
	y.t.Helper()
	began := time.Now()
	y.await("the health to notice the fault", func() error {
		h := y.health()
		return unless(h.Level != api.Well, "%s", h.Headline)
	})
	if took := time.Since(began); size.Full() && took > noticedWithin {
		y.t.Errorf("the health was well for %s of a fault", took)
	}
	y.awaitFinding(finding)
	y.awaitProgress()
}

func (y *year) crash(finding string, m *member) {
	y.kill(m)
	y.endure(finding)
	y.start(m)
}

func (y *year) freeze(finding string, m *member) {
	m.Suspend()
	y.endure(finding)
	m.Resume()
}

// partition cuts a member off from others, or from all processes if there are no others.
func (y *year) partition(finding string, m *member, others ...*member) {
	y.network.sever(m, others...)
	y.endure(finding)
	y.network.heal()
}

// cutSchedulerFromStores expects no finding, because the stores do not need a scheduler that has resigned.
func (y *year) cutSchedulerFromStores() {
	m := y.leader()
	y.network.sever(m, y.stores...)
	y.await("another leader", func() error { return unless(y.leader() != m, "%s leads", m.name) })
	y.awaitProgress()
	y.network.heal()
}

// longCutFromSchedulers lasts until the store counts as down, and has a full backup meanwhile. The store
// keeps its replicas, because they answer their leaders.
func (y *year) longCutFromSchedulers() {
	m := y.pick(y.stores)
	y.network.sever(m, y.schedulers...)
	y.endure(silentStore)
	y.whileDown(m, y.backUpOnce)
	y.network.heal()
}

// longAbsence lets a store return after its replicas were replaced, and after a keyspace was deleted.
func (y *year) longAbsence() {
	m := y.pick(y.stores)
	y.createTenant("gone")
	y.kill(m)
	y.endure(silentStore)
	y.whileDown(m, func() {
		y.deleteTenant("gone")
		y.awaitStore(m, "the replacement of replicas", func(s api.Store) bool { return s.Status.RegionCount == 0 })
	})
	y.start(m)
}

// whileDown calls a function while a silent store has exceeded max-store-down-time.
func (y *year) whileDown(m *member, meanwhile func()) {
	y.ctl("config", "set", "max-store-down-time", "30s")
	y.awaitStore(m, "the store to count as down", func(s api.Store) bool { return s.Store.StateName == "Down" })
	meanwhile()
	y.ctl("config", "set", "max-store-down-time", "30m")
}

func (y *year) backUpOnce() { y.ctl("backup", y.t.TempDir(), "--quiet", "--plaintext") }

// silentFirstScheduler lets the first address of each command hang. That scheduler does not lead.
func (y *year) silentFirstScheduler() {
	m := y.schedulers[0]
	if y.leader() == m {
		y.ctl("member", "leader", "transfer", y.schedulers[1].name)
		y.awaitProgress()
	}
	m.Suspend()
	y.endure(silentScheduler)
	for _, command := range []func(){
		func() { y.ctl("kv", "get", string(accountKey(0)), "--keyspace", "bank", "--txn") }, y.backUpOnce,
	} {
		began := time.Now()
		command()
		if took := time.Since(began); size.Full() && took > longestWait {
			y.t.Errorf("a command has taken %s", took)
		}
	}
	m.Resume()
}

// machineDies ends the leading scheduler and a store. Their connections stay open until the machine is back.
func (y *year) machineDies() {
	scheduler, store := y.leader(), y.pick(y.stores)
	scheduler.Suspend()
	store.Suspend()
	y.endure(silentStore)
	y.kill(scheduler, store)
	y.start(scheduler, store)
}

// lostDisk needs no command: the scheduler rebuilds the replicas, and removes the former store.
func (y *year) lostDisk() {
	m := y.pick(y.stores)
	y.destroy(m)
	y.start(m)
	y.awaitCtl("ping", "--caught-up", m.addr())
	y.awaitStore(m, "the removal of the former store", func(api.Store) bool { return true })
}

// blackout kills all processes, and starts them in the worst order: the schedulers come last.
func (y *year) blackout() {
	y.kill(y.everyone...)
	y.start(slices.Concat(y.services(), y.stores)...)
	y.awaitKeptRow()
	y.start(y.schedulers...)
}

var keptRows = regexp.MustCompile(`(?m)^shoal_spool_waiting_rows [1-9]`)

func (y *year) awaitKeptRow() {
	y.await("the spool to keep a row", func() error {
		metrics, err := y.page(y.spool.url + "/metrics")
		return cmp.Or(err, unless(keptRows.Match(metrics), "no row waits"))
	})
}

// loseEverything restores the backup into a new cluster at the same addresses. Services and watchers keep
// running, and their clients keep trying. The clients rest just before the loss, until the backup has all
// their transactions, so that each load can require all its data afterwards.
func (y *year) loseEverything() {
	y.rest()
	before := y.now()
	y.tenant("web", "PUT /keys/last", "an idle log advances only once a minute", http.StatusNoContent)
	y.awaitBackup(before.ts)
	y.bank.close()
	y.cache.close()
	y.destroy(y.members()...)
	y.web.token.Store(nil)
	y.clients.each(func(c *client) { c.resting = c.direct })

	y.found()
	y.awaitKeptRow()
	y.await("the gateway to refuse the empty cluster", func() error {
		a, err := send(y.t.Context(), y.admin, http.MethodGet, y.gateway.url+"/health", "")
		return cmp.Or(err, a.expect(http.StatusServiceUnavailable))
	})
	y.ctl("restore", y.backup.dir, "--with", "config,placement,grants", "--crypter.key-file", y.backupKey())

	y.bank.open(y.cluster)
	y.cache.open(y.cluster)
	y.cache.rewind()
	require.Equal(y.t, before.rows, y.now().rows)
	y.resume()
	y.web.createToken(y.cluster)
	y.tenant("bank", fmt.Sprint("GET /scan?at=", before.ts), "", http.StatusGone)
}
