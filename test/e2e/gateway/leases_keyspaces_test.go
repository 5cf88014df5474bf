//go:build e2e

package gateway

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/client/pdapi"
	scheduler "github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/connect"
)

func TestLeasesWithOtherFeatures(t *testing.T) {
	t.Parallel()
	sideBySide(t, map[string]func(*testing.T){
		"quotas": testLeasesInAFullAndThrottledKeyspace, "restore": testLeasesAcrossARestore,
		"unfinished-restore": testNothingExpiresDuringARestore,
	})
}

func inKeyspace(name string) string { return "/v1/keyspaces/" + name + "/txn" }

// testLeaseGrants runs with TLS and enforced grants.
func testLeaseGrants(t *testing.T, s *secured) {
	as := func(name string) api {
		a := s.as(s.issue(name), "").below(inKeyspace("shop"))
		a.t = t
		return a
	}
	writer, reader, other := as("writer"), as("reader"), as("other")
	writer.put("expires?ttl=2s", "v")
	id := writer.grant("1h")
	reader.is(reader.get("/leases/"+id), 200)
	for _, refused := range []answer{
		reader.renew(id), reader.do("DELETE", "/leases/"+id, ""), reader.do("POST", "/leases", `{"ttl":"5s"}`),
		other.get("/leases"), other.get("/leases/" + id), as("partial").renew(id),
	} {
		reader.is(refused, 403, "denied")
	}
	other.is(other.below(inKeyspace("DEFAULT")).renew(id), 404, "not_found")
	writer.is(writer.below("/v1/keyspaces/shop/raw").renew(id), 400, "unsupported")
	for name, keyspace := range map[string]string{"writer": "shop", "plain": "", "other": "shop"} {
		f := s.issue(name)
		args := []string{"ctl", "--cert", f.Cert, "--key", f.Key, "lock", "l"}
		if keyspace != "" {
			args = append(args, "--keyspace", keyspace)
		}
		out, err := s.Command(append(args, "--", "true")...).CombinedOutput()
		require.Equal(t, name == "other", err != nil, "%s: %s", name, out)
	}
	writer.awaitStatus("/keys/expires", 404)
}

func testLeasesInAFullAndThrottledKeyspace(t *testing.T) {
	c := small(t, "raftstore.pd-heartbeat-tick-interval = \"300ms\"\nraftstore.split-region-check-tick-interval = \"300ms\"\n")
	c.Run("ctl", "keyspace", "create", "shop")
	a := start(t, c).api(t).below(inKeyspace("shop"))
	revoked, id := a.grant("1h"), a.grant("4s")
	stop := (&drill{ctx: t.Context(), doors: []api{a}}).keepAlive(id)
	defer stop()
	a.put("leased?lease="+id, "v")
	a.put("revoked?lease="+revoked, "v")
	a.put("large", strings.Repeat("v", 1<<20))
	events := a.watch("key=leased")
	c.Run("ctl", "keyspace", "limit", "shop", "--space", "1KiB", "--read-bandwidth", "1KiB")
	require.Eventually(t, func() bool { return a.do("PUT", "/keys/more", "v").status == 507 }, testTimeout, 5*often)
	a.is(a.do("POST", "/leases", `{"ttl":"5s"}`), 507, "full")
	a.is(a.get("/keys/large"), 200) // the debt lasts for a thousand seconds
	a.is(a.get("/keys/leased?timeout=500ms"), 429, "busy")
	a.is(a.renew(id), 200)
	a.is(a.do("DELETE", "/leases/"+revoked, ""), 204)
	stop()
	require.Equal(t, []string{"leased"}, pairs(events.until(hasChanges).Changes))
}

// testLeasesAcrossARestore restores a cluster whose timestamps are an hour ahead into a new one.
func testLeasesAcrossARestore(t *testing.T) {
	from, to, dir := small(t, ""), small(t, ""), filepath.Join(t.TempDir(), "backup")
	pd, err := pdapi.New(from.PD())
	require.NoError(t, err)
	ahead := oracle.GoTimeToTS(time.Now().Add(time.Hour))
	require.NoError(t, pd.SuspendLeases(t.Context(), scheduler.SuspendLeases{Above: ahead}))
	a := start(t, from).api(t)
	id := a.grant("1h")
	token := a.is(a.lock("lock", id, "1m", "Idempotency-Key", "lock"), 204).token()
	a.put("once", "v", "Idempotency-Key", "once")
	a.is(a.do("DELETE", "/keys/once", ""), 204)
	a.is(a.do("POST", "/batch", ops(2, `{"op":"put","key":"k%d","value":"v","lease":"`+id+`"}`)), 200)
	a.put("k0", "permanent before the backup")
	a.put("session?ttl=1h", "v")
	from.Run("ctl", "backup", dir)

	to.Run("ctl", "restore", dir, "--keyspace", "shop")
	b := start(t, to).api(t).below(inKeyspace("shop"))
	b.put("k1", "v")
	require.Greater(t, b.get("/keys/lock").token(), token)
	require.Contains(t, b.is(b.renew(id), 404, "not_found").Error, "restored")
	b.is(b.lock("lock", id, "1m"), 404, "not_found")
	b.is(b.lock("lock", id, "1m", "Idempotency-Key", "lock"), 404, "not_found")
	require.Empty(t, b.is(b.do("PUT", "/keys/once", "v", "Idempotency-Key", "once"), 204).token())
	require.Regexp(t, `^3[56]\d\d$`, b.get("/keys/session?ttl").header.Get("Shoal-TTL"))
	b.is(b.do("DELETE", "/leases/"+id, ""), 204)
	rows, _ := b.scan("keys_only")
	require.Equal(t, []string{"k0", "k1", "session"}, rows)

	out, err := to.Command("ctl", "restore", dir, "--prefix", "", "--to-keyspace", "copy", "--permanent").CombinedOutput()
	require.NoError(t, err, string(out))
	require.Equal(t, "0\n", to.Run("ctl", "kv", "count", "--keyspace", "copy", "--txn", "--prefix", `\xff\xffshoal/`))
}

// testNothingExpiresDuringARestore sets the barrier of a restore again, and keeps it beyond a TTL.
func testNothingExpiresDuringARestore(t *testing.T) {
	c, dir := small(t, ""), filepath.Join(t.TempDir(), "backup")
	c.Run("ctl", "keyspace", "create", "shop")
	a := start(t, c).api(t).below(inKeyspace("shop"))
	pd, err := connect.To(t, c.PD()).Scheduler(t.Context())
	require.NoError(t, err)
	id := a.grant("5s")
	stop := (&drill{ctx: t.Context(), doors: []api{a}}).keepAlive(id)
	defer stop()
	a.put("leased?lease="+id, "v")
	a.put("session?ttl=5s", "v")
	c.Run("ctl", "backup", dir, "--keyspace", "shop")
	stop()
	c.Run("ctl", "restore", dir, "--keyspace", "copy")

	now, err := pd.NextTimestamp(t.Context())
	require.NoError(t, err)
	mark := fmt.Sprint(scheduler.RestoreBarrier, "interrupted.copy")
	require.NoError(t, barrier.Set(t.Context(), pd, mark, now, time.Hour))
	b := a.below(inKeyspace("copy"))
	b.is(b.do("POST", "/leases", `{"ttl":"5s"}`), 503, "unavailable")
	b.is(b.renew(id), 503, "unavailable")
	a.put("clock?ttl=6s", "v")
	a.awaitStatus("/keys/clock", 404)
	b.is(b.get("/keys/leased"), 200)

	require.NoError(t, barrier.Set(t.Context(), pd, mark, now, 0))
	b.awaitStatus("/keys/session", 404)
	b.awaitStatus("/keys/leased", 404)
}
