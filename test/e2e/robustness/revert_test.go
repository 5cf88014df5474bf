//go:build e2e

package robustness

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/kv"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// orders is a cluster whose keys with the prefix o/ are reverted.
type orders struct {
	*cluster
	db *shoal.DB
}

func startOrders(t *testing.T, stores int) orders {
	c := startCluster(t, stores)
	db, err := shoal.Open(t.Context(), c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return orders{c, db}
}

func orderKey(i int) []byte { return fmt.Appendf(nil, "o/%08d", i) }

// write puts each step-th key from one number up to another. A nil value deletes the keys.
func (o orders) write(from, to, step int, value []byte) {
	for ; from < to; from += 1000 * step {
		require.NoError(o.t, o.db.Update(o.t.Context(), func(tx *shoal.Tx) error {
			for i := from; i < min(to, from+1000*step); i += step {
				if value == nil {
					_ = tx.Delete(orderKey(i))
				} else {
					_ = tx.Put(orderKey(i), value)
				}
			}
			return nil
		}))
	}
}

func (o orders) now() shoal.Timestamp {
	ts, err := o.db.Now(o.t.Context())
	require.NoError(o.t, err)
	return ts
}

func (o orders) scan(at shoal.Timestamp, visit func(shoal.Row)) {
	require.NoError(o.t, o.db.View(o.t.Context(), func(tx *shoal.Tx) error {
		for row, err := range tx.Scan(shoal.Prefix("o/")) {
			if err != nil {
				return err
			}
			visit(row)
		}
		return nil
	}, shoal.At(at)))
}

// differing returns the keys whose values differ between two snapshots, in order.
func (o orders) differing(a, b shoal.Timestamp) []string {
	rows := make(map[string]string)
	o.scan(a, func(row shoal.Row) { rows[string(row.Key)] = string(row.Value) })
	o.scan(b, func(row shoal.Row) {
		if value, found := rows[string(row.Key)]; found && value == string(row.Value) {
			delete(rows, string(row.Key))
		} else {
			rows[string(row.Key)] = ""
		}
	})
	return slices.AppendSeq([]string{}, slices.Values(slices.Sorted(maps.Keys(rows))))
}

// reverted is the JSON of `ctl kv revert`.
type reverted struct {
	Undo      shoal.Timestamp `json:"undo_timestamp"`
	Checked   shoal.Timestamp `json:"checked_timestamp"`
	Continued bool
	Written   int
	Changed   []string
}

// startRevert starts the command. end waits for it, and returns its answer and its error.
func (o orders) startRevert(to shoal.Timestamp) (kill func(), end func() (reverted, *syscall.Rusage, error)) {
	cmd := o.Command("ctl", "kv", "revert", "--prefix", "o/", "--to", fmt.Sprint(uint64(to)), "--yes", "-o", "json")
	var answer, said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &answer, &said
	require.NoError(o.t, cmd.Start())
	exit := sync.OnceValue(cmd.Wait)
	kill = func() { _, _ = cmd.Process.Kill(), exit() } // it may have ended
	o.t.Cleanup(kill)
	return kill, func() (r reverted, _ *syscall.Rusage, err error) {
		err = exit()
		require.NoError(o.t, json.Unmarshal(answer.Bytes(), &r), "%s", &said)
		return r, cmd.ProcessState.SysUsage().(*syscall.Rusage), err
	}
}

// A revert beside a writer, and then the revert of that revert, survive kill -9 of the command and of a
// leading store. A pessimistic lock stops one batch, so each kill happens between the first write and the
// last.
func TestRevertSurvivesKills(t *testing.T) {
	mostlyWaits(t)
	const keys, locked = 3000, 2900
	o := startOrders(t, 3)
	o.write(0, keys, 1, []byte("good"))
	o.Run("ctl", "region", "split", fmt.Sprint(o.Regions()[0].ID), string(orderKey(keys/2)), "--txn")
	good := o.now()
	o.write(0, keys+100, 2, []byte("bad"))
	o.write(1, keys, 4, nil)
	client, err := rawclient.OpenTxn(t.Context(), o.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer client.Close()

	disturb := func(to shoal.Timestamp, first string, meanwhile func()) (reverted, error) {
		blocker, err := client.Begin()
		require.NoError(t, err)
		blocker.SetPessimistic(true)
		lock := kv.NewLockCtx(blocker.StartTS(), kv.LockAlwaysWait, time.Now())
		require.NoError(t, blocker.LockKeys(t.Context(), lock, orderKey(locked)))
		kill, _ := o.startRevert(to)
		require.Eventually(t, func() bool {
			value, _ := o.db.Get(t.Context(), orderKey(0))
			return string(value) == first
		}, time.Minute, 10*time.Millisecond)
		kill()
		meanwhile()
		announced := o.announcedReverts()
		_, end := o.startRevert(to)
		require.Eventually(t, func() bool { return o.announcedReverts() > announced }, time.Minute, 20*time.Millisecond)
		leader := o.Stores[o.Leading(0)]
		leader.Kill()
		leader.Start()
		require.NoError(t, blocker.Rollback())
		r, _, err := end()
		require.True(t, r.Continued)
		require.Equal(t, o.differing(to, r.Checked), r.Changed)
		return r, err
	}

	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for i := 0; wait.Sleep(ctx, 10*time.Millisecond); i++ { // a write that fails changes nothing that is checked
			_ = o.db.Put(t.Context(), orderKey(1000+i%40), fmt.Append(nil, "live ", i))
		}
	})
	first, err := disturb(good, "good", func() { o.write(locked+2, locked+3, 1, []byte("meanwhile")) })
	require.Error(t, err)
	require.Contains(t, first.Changed, string(orderKey(locked+2)))
	require.LessOrEqual(t, len(first.Changed), 41)
	stop()
	writer.Wait()

	second, err := disturb(first.Undo, "bad", func() {})
	require.NoError(t, err)
	require.Empty(t, second.Changed)
	require.Greater(t, len(o.differing(good, second.Checked)), keys/2)
}

func (o orders) announcedReverts() int {
	out, _ := o.Command("ctl", "audit-log", "-o", "json").Output() // a store may be starting
	return bytes.Count(out, []byte("/reverts"))
}

// A revert of 1 % of the keys takes at most three times as long as a scan of the range with package shoal.
// The revert's time includes the start of a command, so the scan's time gets that of `ctl kv get` added.
func TestRevertIsAsFastAsThreeScans(t *testing.T) {
	for _, keys := range size.Pick([]int{20_000}, []int{100_000, 10_000_000}) {
		t.Run(fmt.Sprint(keys), func(t *testing.T) { measureRevert(t, keys) })
	}
}

func measureRevert(t *testing.T, keys int) {
	o := startOrders(t, size.Pick(1, 3))
	rows, pipe := io.Pipe()
	defer rows.Close()
	go func() { // it ends with the pipe
		w := bufio.NewWriter(pipe)
		fmt.Fprintln(w, "key,value")
		for i := range keys {
			fmt.Fprintf(w, "%s,%0100x\n", orderKey(i), uint64(i)*0x9e3779b97f4a7c15)
		}
		_ = pipe.CloseWithError(w.Flush())
	}()
	load := o.Command("ctl", "kv", "import", "-", "--format", "csv", "--ingest", "--txn")
	load.Stdin = rows
	out, err := load.CombinedOutput()
	require.NoError(t, err, "%s", out)
	good := o.now()

	var scans, gets, reverts []time.Duration
	timed := func(times *[]time.Duration, do func()) {
		began := time.Now()
		do()
		*times = append(*times, time.Since(began))
	}
	var peak int64
	for range size.Pick(1, 3) {
		o.write(0, keys, 100, []byte("bad"))
		timed(&scans, func() { o.scan(o.now(), func(shoal.Row) {}) })
		timed(&gets, func() { o.Run("ctl", "kv", "get", string(orderKey(0))) })
		timed(&reverts, func() {
			_, end := o.startRevert(good)
			r, usage, err := end()
			require.NoError(t, err)
			require.Equal(t, keys/100, r.Written)
			peak = max(peak, usage.Maxrss>>10)
		})
	}
	median := func(times []time.Duration) float64 {
		return slices.Sorted(slices.Values(times))[len(times)/2].Seconds()
	}
	t.Logf("%d keys: scan %.2f s, kv get %.2f s, kv revert %.2f s in %d MiB", keys, median(scans), median(gets),
		median(reverts), peak)
	if size.Full() {
		require.LessOrEqual(t, peak, int64(256))
		require.LessOrEqual(t, median(reverts), 3*(median(scans)+median(gets)))
	}
}
