//go:build e2e

package robustness

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

const drillAccounts = 100

// balances returns the accounts at a timestamp. A missing one has nothing, so the total is always 0.
func balances(ctx context.Context, client *txnkv.Client, ts uint64) (map[string]int, error) {
	var keys [][]byte
	for i := range drillAccounts {
		keys = append(keys, fmt.Appendf(nil, "account/%02d", i))
	}
	values, err := client.GetSnapshot(ts).BatchGet(ctx, keys)
	all := make(map[string]int)
	for key, v := range values {
		all[key], _ = strconv.Atoi(string(v.Value))
	}
	return all, err
}

// drillSample is the state of the accounts at a moment.
type drillSample struct {
	ts       uint64
	accounts map[string]int
}

// transferOnce moves money between two accounts, and returns the state before.
func transferOnce(ctx context.Context, client *txnkv.Client) (s drillSample, err error) {
	txn, err := client.Begin()
	if err != nil {
		return s, err
	}
	s.ts = txn.StartTS()
	if s.accounts, err = balances(ctx, client, s.ts); err != nil {
		return s, err
	}
	amount := 1 + rand.IntN(100)
	for _, i := range rand.Perm(drillAccounts)[:2] {
		key := fmt.Sprintf("account/%02d", i)
		if amount = -amount; txn.Set([]byte(key), []byte(strconv.Itoa(s.accounts[key]+amount))) != nil {
			return s, txn.Rollback()
		}
	}
	return s, txn.Commit(ctx)
}

// drillInterval is a row of `ctl backup --list`.
type drillInterval struct {
	State       string
	From, Until uint64
}

// TestBackupDrill runs transfers and a schedule, and kills the service, stores and the object store at
// random. Then it destroys the cluster. Each listed moment that it tries has exactly the balances of that
// moment.
func TestBackupDrill(t *testing.T) {
	server, bin, dir := startObjectStore(t), process.Binary(t), t.TempDir()
	every := size.Pick(2*time.Second, time.Minute)
	storm, calm := size.Pick(6*time.Second, 9*time.Minute), size.Pick(0, time.Minute)
	from := &backupRig{process.StartCluster(t, bin, 3), t}
	url, key := urlAt(server.address, "drill"), filepath.Join(dir, "key")
	from.Run("ctl", "backup", "--new-key", key)
	from.Run("ctl", "kv", "put", "--txn", "account/00", "0")
	from.Run("ctl", "region", "split", fmt.Sprint(from.Regions()[0].ID), "account/50", "--txn")
	client, err := rawclient.OpenTxn(t.Context(), from.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var samples []drillSample
	var transfers sync.WaitGroup
	transfers.Go(func() {
		for ticks := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-ticks {
			if s, err := transferOnce(ctx, client); err == nil {
				samples = append(samples, s)
			}
		}
	})
	defer transfers.Wait()
	defer stop()
	service := process.Start(t, filepath.Join(dir, "service.log"), bin, "ctl", "--pd", from.PD(), "backup", url,
		"--every", every.String(), "--retain", (6 * every).String(), "--log", "--crypter.key-file", key)
	list := func() (all []drillInterval) {
		out, _ := from.Command("ctl", "backup", url, "--list", "--crypter.key-file", key, "-o", "json").Output()
		_ = json.Unmarshal(out, &all) // empty before the first generation
		return slices.DeleteFunc(all, func(i drillInterval) bool { return i.From == 0 })
	}

	kills := 0
	for end := time.Now().Add(storm); time.Now().Before(end); kills++ {
		<-time.After(rand.N(every / 2))
		victim := []*process.Process{service, server.Process, from.Stores[rand.IntN(3)]}[(kills+rand.IntN(2))%3]
		victim.Kill()
		<-time.After(rand.N(every / 10))
		victim.Start()
	}
	recovered := oracle.GoTimeToTS(time.Now())
	<-time.After(calm)
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(list(), func(i drillInterval) bool { return i.Until > recovered })
	}, 3*time.Minute, 500*time.Millisecond, "backups recover unattended")
	require.Less(t, service.PeakMemory(), 512<<20)
	require.Contains(t, from.Run("ctl", "health"), "The last backup to s3://backups/drill?endpoint=http://"+server.address+" is")
	stop()
	destroyed := time.Now()
	for _, p := range append(from.Processes(), service) {
		p.Kill()
	}
	transfers.Wait()
	defer client.Close()

	intervals, latest := list(), uint64(0)
	for _, i := range intervals {
		latest = max(latest, i.Until)
	}
	lost := destroyed.Sub(oracle.GetTimeFromTS(latest))
	t.Logf("%d transfers, %d kills, %d generations; the last %s are lost", len(samples), kills, len(intervals), lost.Round(time.Millisecond))
	require.True(t, lost <= 15*time.Second || !size.Full(), "%s of commits are lost", lost)
	listed := slices.DeleteFunc(slices.Clone(samples), func(s drillSample) bool {
		return !slices.ContainsFunc(intervals, func(i drillInterval) bool { return i.From <= s.ts && s.ts <= i.Until })
	})
	within := slices.DeleteFunc(samples, func(s drillSample) bool { return s.ts < intervals[0].From || s.ts > latest })
	require.True(t, len(listed) == len(within) || !size.Full(), "the generations leave no hole")
	restoreMoments(t, bin, []string{url, "--crypter.key-file", key}, listed)
}

// restoreMoments restores the latest moment and some of the samples, each into a keyspace of a new cluster.
func restoreMoments(t *testing.T, bin string, source []string, samples []drillSample) {
	to := process.StartCluster(t, bin, 1)
	rand.Shuffle(len(samples), func(i, j int) { samples[i], samples[j] = samples[j], samples[i] })
	for i, s := range append([]drillSample{{}}, samples[:min(len(samples), size.Pick(2, 20))]...) {
		keyspace, args := fmt.Sprint("moment", i), slices.Concat([]string{"ctl", "restore"}, source)
		if s.ts > 0 {
			args = append(args, "--until", fmt.Sprint(s.ts))
		}
		to.Run(append(args, "--keyspace", keyspace)...)
		client, err := rawclient.OpenTxnIn(t.Context(), keyspace, to.PD(), rpc.Files{}, false)
		require.NoError(t, err)
		now, err := client.GetTimestamp(t.Context())
		require.NoError(t, err)
		got, err := balances(t.Context(), client, now)
		require.NoError(t, err)
		require.NoError(t, client.Close())
		total := 0
		for _, balance := range got {
			total += balance
		}
		require.Zero(t, total)
		require.NotEmpty(t, got)
		if s.ts > 0 {
			require.Equal(t, s.accounts, got)
		}
	}
}

// Rows that grants have protected are not restored without them by mistake.
func TestRestoreWithGrants(t *testing.T) {
	bin, dir := process.Binary(t), filepath.Join(t.TempDir(), "backup")
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	issue := func(name string) rpc.Files {
		files, err := a.Issue(name, "127.0.0.1")
		require.NoError(t, err)
		return files
	}
	setup := process.Setup{Schedulers: 1, Stores: 1, Members: issue("member"), Client: issue("ops")}
	from, revoked := &backupRig{setup.Start(t, bin), t}, strings.Repeat("ab", 32)
	for _, command := range []string{
		"keyspace create shop", "kv put a 1 --keyspace shop", "access grant ops admin", "access grant app write --keyspace shop",
		"access revoke-cert " + revoked, "access audit", "access enforce", "backup " + dir,
	} {
		from.Run(strings.Fields("ctl " + command)...)
	}
	to := &backupRig{setup.Start(t, bin), t}
	to.Run("ctl", "access", "grant", "old", "admin")
	to.Run("ctl", "access", "grant", "old", "monitor")
	to.Run("ctl", "access", "grant", "app", "read")
	out, err := to.Command("ctl", "restore", dir).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "enforced grants, and this one does not")
	to.Run("ctl", "restore", dir, "--keyspace", "DEFAULT", "--without", "grants")
	require.Contains(t, to.Run("ctl", "access", "list", "-o", "json"), revoked, "each restore revokes the keys")
	other := issue("other")
	out, err = to.Command("ctl", "restore", dir, "--with", "grants", "--cert", other.Cert, "--key", other.Key).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), `do not give admin to "other"`)

	to.Run("ctl", "restore", dir, "--with", "grants,placement,config")
	var want, got api.Access
	from.ctl(&want, "access", "list")
	to.ctl(&got, "access", "list")
	require.Equal(t, []any{want.Mode, want.Grants, []string{revoked}}, []any{got.Mode, got.Grants, got.RevokedKeys})
}
