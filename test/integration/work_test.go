//go:build e2e

package integration

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// work is what a store does for one operation.
type work struct{ requests, entries, searches, writes float64 }

// workOf returns the counters in a store's metrics.
func workOf(t *testing.T, page string) work {
	sum := func(series string) (sum float64) {
		for _, found := range regexp.MustCompile(`(?m)^`+series+` (\S+)$`).FindAllStringSubmatch(page, -1) {
			n, err := strconv.ParseFloat(found[1], 64)
			require.NoError(t, err)
			sum += n
		}
		return sum
	}
	return work{
		sum(`tikv_grpc_msg_duration_seconds_count\{type="kv_.*`), sum(`tikv_raftstore_raft_log_entries_total`),
		sum(`shoal_engine_operations_total.*"search"}`), sum(`shoal_engine_operations_total.*"write"}`),
	}
}

// The operations are those of tools/bench/shop, with keys in the three regions a, b and c. They run one after
// the other on one store, so their work does not depend on timing. `make measure NAME=counts` also shows the
// work that does.
//
// Keys that happen to share a latch make each other search the engine, and the latches' hash has a random
// seed. That only adds work, so the limits apply to the best of several batches.
func TestTheWorkOfAnOperation(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1), shoaltest.OnDisk())
	ctx := t.Context()
	for _, key := range []string{"b", "c"} {
		settle.At(c.PD()).Wait(t, 1)
		splitRegion(t, c.PD(), string(memcomparable.Encode(nil, []byte(key))))
	}
	const batches, batch = 8, 6
	const times = batches * batch
	var db *shoal.DB
	// repeat returns the store's counters after some operations. Close waits for their last commit records.
	repeat := func(first, n int, do func(id int) error) work {
		var err error
		db, err = shoal.Open(ctx, []string{c.PD()}, shoal.Options{})
		require.NoError(t, err)
		for id := first; id < first+n; id++ {
			require.NoError(t, do(id))
		}
		require.NoError(t, db.Close())
		return workOf(t, storePages(t, c))
	}
	row := bytes.Repeat([]byte("r"), 128)
	keys := func(regions, table string, id, n int) (keys [][]byte) {
		for i := range n {
			keys = append(keys, fmt.Appendf(nil, "%c/%s/%d/%d", regions[i%len(regions)], table, id, i))
		}
		return keys
	}
	// update reads some keys, and writes these and others.
	update := func(read, others [][]byte) error {
		return db.Update(ctx, func(tx *shoal.Tx) error {
			_, err := tx.GetMany(read...)
			for _, key := range append(read, others...) {
				err = errors.Join(err, tx.Put(key, row))
			}
			return err
		})
	}
	after := repeat(0, times, func(id int) error { return update(nil, keys("abc", "rows", id, 40)) })
	// In its first seconds, a leader searches for the records of each key that it writes (T17).
	for began, before := time.Now(), (work{searches: -1e9}); after.searches-before.searches > 5*times; {
		require.Less(t, time.Since(began), time.Minute, "writes keep searching")
		before, after = after, repeat(0, times, func(id int) error { return update(nil, keys("abc", "early", id, 30)) })
	}

	for _, tc := range []struct {
		name  string
		limit work
		do    func(id int) error
	}{
		{"get", work{1, 0, 1, 0}, func(id int) error {
			_, err := db.Get(ctx, keys("a", "rows", id, 1)[0])
			return err
		}},
		{"20 gets", work{3, 0, 20, 0}, func(id int) error {
			return db.View(ctx, func(tx *shoal.Tx) error {
				_, err := tx.GetMany(keys("abc", "rows", id, 20)...)
				return err
			})
		}},
		{"put", work{1, 1, 0, 2}, func(id int) error { return db.Put(ctx, keys("a", "put", id, 1)[0], row) }},
		{"transfer", work{6, 4, 2, 10}, func(id int) error { return update(keys("abc", "rows", id, 2), nil) }},
		{"sign-up", work{5, 4, 1, 10}, func(id int) error {
			return update(keys("a", "addresses", id, 1), keys("b", "users", id, 1))
		}},
		{"order", work{9, 6, 9, 60}, func(id int) error {
			return update(keys("abc", "rows", id, 40)[31:], keys("c", "lines", id, 9))
		}},
		{"500 inserts", work{5, 5, 500, 1171}, func(id int) error { return update(nil, keys("abc", "events", id, 500)) }},
	} {
		best := work{math.Inf(1), math.Inf(1), math.Inf(1), math.Inf(1)}
		for first := 0; first < times; first += batch {
			before, began := after, time.Now()
			after = repeat(first, batch, tc.do)
			periodic := batch/2 + 20*time.Since(began).Seconds() // a margin for the store's own work
			each := func(after, before float64) float64 { return (after - before - periodic) / batch }
			best = work{
				min(best.requests, each(after.requests, before.requests)), min(best.entries, each(after.entries, before.entries)),
				min(best.searches, each(after.searches, before.searches)), min(best.writes, each(after.writes, before.writes)),
			}
		}
		assert.LessOrEqual(t, best.requests, tc.limit.requests, "requests of %s", tc.name)
		assert.LessOrEqual(t, best.entries, tc.limit.entries, "raft entries of %s", tc.name)
		assert.LessOrEqual(t, best.searches, tc.limit.searches, "searches of %s", tc.name)
		assert.LessOrEqual(t, best.writes, tc.limit.writes, "writes of %s", tc.name)
	}
	require.Positive(t, min(after.requests, after.entries, after.searches, after.writes), "the metrics count")
}
