//go:build e2e

package compat

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
)

var dyingClient = program{dir: "testdata/client", files: []string{"main.go"}}

// deaths are the transactions of dyingClient, with the number of locks that each one leaves. Those whose
// names begin with "committed" must take effect.
var deaths = map[string]int{
	"no primary lock": 2, "committed at once": 2, "cleaned up": 2, "pushable": 4, "not pushable": 4,
	"committed after a validation": 2, "committed over HTTP": 3,
}

// parallelDeaths are further ones, in the releases that have parallel commits and empty values.
var parallelDeaths = map[string]int{
	"committed in parallel": 4, "parallel without a secondary lock": 2, "parallel without a primary lock": 2,
}

// emptyKey has an empty value since release 0.7.0.
const emptyKey = "c/empty"

func (c *cluster) hasEmptyValues() bool { return c.release.Level >= 9 }

func (c *cluster) deaths() map[string]int {
	all := maps.Clone(deaths)
	if c.hasEmptyValues() {
		maps.Copy(all, parallelDeaths)
	}
	return all
}

// counter is the key to which dyingClient adds 1 so many times.
const counter, additions = "c/counter", 2500

func keysOfDeath(name string) []string {
	return []string{"a/" + name, "a/" + name + "/gone", "b/" + name, "b/" + name + "/long"}
}

// fillClient runs dyingClient on three regions.
func (c *cluster) fillClient(bin string) {
	run := c.runner(bin)
	run("region", "split", fmt.Sprint(c.Regions()[0].ID), "b", "c", "--txn")
	c.waitRegions(3)
	c.configure(run)
	c.holdVersions(c.txn().timestamp())
	out, err := exec.Command(dyingClient.ofRelease(c.t, c.release.Commit), c.PD()).CombinedOutput()
	require.NoError(c.t, err, string(out))
}

// describeClient lists all locks and records, but only a checksum of the counter's versions.
func (c *cluster) describeClient() string {
	var w strings.Builder
	x := c.txn()
	for _, name := range sortedKeys(c.deaths()) {
		var records string
		for _, key := range keysOfDeath(name) {
			records += x.describeKey(key)
		}
		require.Equal(c.t, c.deaths()[name], strings.Count(records, `" lock `), records)
		w.WriteString(records)
	}
	if c.hasEmptyValues() {
		w.WriteString(x.describeKey(emptyKey))
	}
	versions := x.describeKey(counter)
	require.Equal(c.t, additions, strings.Count(versions, "\n"))
	fmt.Fprintf(&w, "the list of the versions of %q: %s\n", counter, brief([]byte(versions)))
	return w.String()
}

// useClient adds to the counter, and scans all keys, for which package shoal must resolve the locks.
func (c *cluster) useClient() {
	want := map[string]string{counter: fmt.Sprint(additions + 1)}
	for name := range c.deaths() { // order-free: fills a map
		values := []string{"1", "1", "1", "1"}
		if strings.HasPrefix(name, "committed") {
			values = []string{"2", "", "2", strings.Repeat("2", 1000)}
		}
		for i, key := range keysOfDeath(name) {
			if values[i] != "" {
				want[key] = values[i]
			}
		}
	}
	if c.hasEmptyValues() {
		want[emptyKey], want["b/committed in parallel"] = "", ""
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), requestTimeout)
	defer cancel()
	db, err := shoal.Open(ctx, c.Endpoints(), shoal.Options{})
	require.NoError(c.t, err)
	defer func() { require.NoError(c.t, db.Close()) }()
	require.NoError(c.t, db.Update(ctx, func(tx *shoal.Tx) error { return tx.Add([]byte(counter), 1) }))
	c.requireRows(want)
}

// requireRows checks all rows with package shoal, in both directions. It repeats the scans, because later
// ones use the cache of newest changes.
func (c *cluster) requireRows(want map[string]string) {
	ctx, cancel := context.WithTimeout(c.t.Context(), requestTimeout)
	defer cancel()
	db, err := shoal.Open(ctx, c.Endpoints(), shoal.Options{})
	require.NoError(c.t, err)
	defer func() { require.NoError(c.t, db.Close()) }()
	order := sortedKeys(want)
	for _, options := range [][]shoal.ScanOption{nil, {shoal.Reverse()}, nil, {shoal.Reverse()}} {
		var keys []string
		for row, err := range db.Scan(ctx, shoal.Range{}, options...) {
			require.NoError(c.t, err)
			require.Equal(c.t, want[string(row.Key)], string(row.Value), "%s", row.Key)
			keys = append(keys, string(row.Key))
		}
		require.Equal(c.t, order, keys)
		slices.Reverse(order)
	}
}
