//go:build e2e

package ctl

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
	testsize "github.com/shoal-kv/shoal/test/testkit/size"
)

func openDB(t *testing.T, pd string) *shoal.DB {
	db, err := shoal.Open(t.Context(), []string{pd}, shoal.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func firstRows(t *testing.T, db *shoal.DB) (rows []string) {
	for row, err := range db.Scan(t.Context(), shoal.Range{}, shoal.Limit(10)) {
		require.NoError(t, err)
		rows = append(rows, fmt.Sprintf("%s=%s", row.Key, row.Value))
	}
	return rows
}

// The keys around the range have empty values. One is in the backup, and the other one in its log.
func TestADeletedRangeAndEmptyValuesReachAllCopies(t *testing.T) {
	const step = 2500
	ctx, count := t.Context(), testsize.Pick(step, 1_000_000)
	from, dir := shoaltest.Start(t, shoaltest.Stores(1), shoaltest.OnDisk()).PD(), filepath.Join(t.TempDir(), "backup")
	t.Setenv(endpointsVariable, from)
	ctl(t, "kv", "put", "--txn", "a", "", "--read-as", "text")
	db, key := openDB(t, from), func(i int) []byte { return fmt.Appendf(nil, "k/%07d", i) }
	for first := 0; first < count; first += step {
		require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
			for i := range step {
				_ = tx.Put(key(first+i), []byte("v"))
			}
			return nil
		}))
	}
	began := backUp(t, dir).Timestamp
	logging, stopLog := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stopLog()
	log := Command()
	log.SetOut(io.Discard)
	log.SetErr(io.Discard)
	log.SetArgs([]string{"backup", "--log", dir})
	running.Go(func() { assert.NoError(t, log.ExecuteContext(logging)) })
	running.Go(func() {
		start := time.Now()
		n, err := db.DeleteRange(ctx, shoal.Prefix("k/"))
		t.Logf("%d keys were deleted in %v", n, time.Since(start))
		assert.Equal(t, count, n, err)
		assert.NoError(t, db.Put(ctx, []byte("z"), nil))
	})

	deleted, end := 0, shoal.Timestamp(0)
	for batch, err := range db.Watch(ctx, shoal.Range{}, shoal.Timestamp(began)) {
		require.NoError(t, err)
		for _, c := range batch.Changes {
			if c.Value == nil && bytes.Equal(c.Key, key(deleted)) {
				deleted++
				continue
			}
			end = c.Timestamp
			require.Equal(t, shoal.Change{Key: []byte("z"), Value: []byte{}, Timestamp: end}, c)
		}
		if end != 0 {
			break
		}
	}
	require.Equal(t, count, deleted)
	require.Eventually(t, func() bool { return changesOf(t, dir).End >= uint64(end) }, 5*time.Minute, 50*time.Millisecond)
	stopLog()
	running.Wait()
	csv, ndjson := filepath.Join(t.TempDir(), "all.csv"), filepath.Join(t.TempDir(), "all.ndjson")
	ctl(t, "kv", "export", csv)
	ctl(t, "kv", "export", ndjson)

	to := shoaltest.Start(t, shoaltest.Stores(1), shoaltest.OnDisk()).PD()
	t.Setenv(endpointsVariable, to)
	ctl(t, "restore", dir, "--until", "latest")
	ctl(t, "kv", "import", csv, "--prefix", "csv/")
	_, err := runWith("kv import "+ndjson+" --prefix ingested/ --ingest\nkv get ingested/a\n", "shell")
	require.NoError(t, err)
	require.Equal(t, []string{"a=", "csv/a=", "csv/z=", "ingested/a=", "ingested/z=", "z="}, firstRows(t, openDB(t, to)))
}
