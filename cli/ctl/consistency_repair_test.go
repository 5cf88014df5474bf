//go:build e2e

package ctl

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/test/testkit/capture"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// One replica differs from the others, and its checksums are valid, so no read detects the damage. The
// periodic check finds it and reports it by metric, log, health and ctl. While stores may not rebuild
// replicas by themselves, only --repair changes data: it makes the replica equal to the majority again. Then
// an administrator permits it, and the next wrong replica is rebuilt without a command.
func TestAnOddReplicaIsFoundAndRepaired(t *testing.T) {
	dir := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cfg := config.NewTestConfig()
	cfg.Raftstore.ConsistencyCheckInterval = config.Duration{Duration: time.Second}
	cfg.Raftstore.ConsistencyAutoRepair = false
	var logged capture.Buffer
	c, err := local.Start(ctx, local.Options{Dir: dir, Config: cfg, Logger: func(part string) *zap.Logger {
		if part != local.StoreName(0) {
			return zap.NewNop()
		}
		return zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()), &logged, zap.ErrorLevel))
	}})
	require.NoError(t, err)
	defer c.Close()
	settle.At(c.PD()).Wait(t, 3)
	values := fill(t, ctx, c)
	pd, err := pdapi.New(c.PD())
	require.NoError(t, err)
	at := &replicaReader{t: t, ctx: ctx, pd: pd, addr: c.Addrs()[0], values: values}
	at.connect()
	servers, err := findStatusServers(ctx, pd)
	require.NoError(t, err)
	self := at.store()
	id := fmt.Sprint(at.region().ID)
	ctl := func(args ...string) string {
		out, err := run(t, append([]string{"--pd", c.PD(), "--timeout", "20s"}, args...)...)
		if args[0] != "consistency-check" || strings.Contains(out, "; rebuilt") { // a check fails while a replica differs
			require.NoError(t, err)
		}
		return out
	}
	require.Eventually(t, func() bool { return strings.Contains(ctl("consistency-check", "--all"), "equal") }, time.Minute,
		100*time.Millisecond)

	require.NoError(t, c.StopStore(0))
	overwrite(t, filepath.Join(dir, local.StoreName(0), "kv"), "key005", "wrong")
	require.NoError(t, c.StartStore(ctx, 0))
	odd := func() (is bool) {
		for _, r := range servers.replicas(ctx, at.region()) {
			is = is || r.Peer.Consistency.Differs
		}
		return is
	}
	require.Eventually(t, odd, time.Minute, 50*time.Millisecond, "the slow round finds it")
	// A busy store may answer one command and not the next, so each command is repeated.
	require.Eventually(t, func() bool { return strings.Contains(ctl("region", id), "differs from the leader") }, time.Minute,
		100*time.Millisecond)
	require.Eventually(t, func() bool {
		return regexp.MustCompile("differs? from the leader's and (is|are) not repaired").MatchString(ctl("health"))
	}, time.Minute, 100*time.Millisecond)
	require.Contains(t, ctl("consistency-check", "--history"), "not repaired")
	found := 0
	for _, addr := range servers.addresses {
		if !strings.Contains(metrics(t, addr), "shoal_raftstore_replica_differences_total 0") {
			found++
		}
	}
	require.Positive(t, found)

	verdict := fmt.Sprintf("odd: store %d", self)
	for range 2 { // the first check changes nothing
		require.Eventually(t, func() bool { return strings.Contains(ctl("consistency-check", id), verdict) }, time.Minute,
			100*time.Millisecond)
	}
	require.Eventually(t, func() bool {
		return strings.Contains(ctl("consistency-check", id, "--repair"), verdict+"; rebuilt")
	}, time.Minute, 100*time.Millisecond)
	require.Contains(t, logged.String(), "a replica is damaged")
	require.Eventually(t, func() bool { return strings.Contains(ctl("consistency-check", id), "equal") }, time.Minute,
		100*time.Millisecond)
	// A wrong value fails the test at once. Reads are only repeated while a change of the leader rejects some.
	readsAll := func() bool { right, _ := at.read(); return right == len(values) }
	require.Eventually(t, readsAll, time.Minute, 50*time.Millisecond)
	require.Len(t, at.region().Peers, 3)
	// If the wrong replica was the leader, the others are those that differed from it.
	require.Regexp(t, "(rebuilt|equal again) after", ctl("consistency-check", "--history", id))

	ctl("store", "config", "set", "raftstore.consistency-auto-repair", "true")
	require.NoError(t, c.StopStore(0))
	overwrite(t, filepath.Join(dir, local.StoreName(0), "kv"), "key005", "wrong again")
	require.NoError(t, c.StartStore(ctx, 0))
	var healed difference
	require.Eventually(t, func() bool {
		var list []difference
		out := strings.NewReader(ctl("consistency-check", "--history", "-o", "json"))
		require.NoError(t, json.NewDecoder(out).Decode(&list))
		i := slices.IndexFunc(list, func(d difference) bool { return d.StoreID == self && d.Outcome == consistency.Rebuilt })
		if i >= 0 {
			healed = list[i]
		}
		return i >= 0
	}, time.Minute, 100*time.Millisecond)
	require.LessOrEqual(t, string(healed.StartKey), "key005")
	require.Greater(t, string(healed.EndKey), "key005")
	require.Less(t, string(healed.EndKey), "key1")
	require.Eventually(t, readsAll, time.Minute, 50*time.Millisecond)
	require.Eventually(t, func() bool { return strings.Contains(ctl("health"), "differed from a majority and was rebuilt") },
		time.Minute, 100*time.Millisecond)
}

// overwrite changes one value in the engine of a stopped store.
func overwrite(t *testing.T, dir, key, value string) {
	db, err := pebbledb.Open(pebbledb.Options{Dir: dir})
	require.NoError(t, err)
	snap := db.NewSnapshot()
	old, err := snap.Get(engine.Default, []byte(key))
	require.NoError(t, err)
	require.NotEmpty(t, old, "values lie under their keys")
	require.NoError(t, snap.Close())
	b := db.NewBatch()
	b.Put(engine.Default, []byte(key), []byte(value))
	require.NoError(t, b.Commit(true))
	require.NoError(t, b.Close())
	require.NoError(t, db.Close())
}
