package main

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const results = `
{"workload": "raw", "rows": [
  {"operation": "put", "clients": 1, "peer": "shoal", "per_second": 900, "least_per_second": 800, "most_per_second": 1000, "ratio": 1},
  {"operation": "put", "clients": 1, "peer": "etcd", "per_second": 450, "ratio": 2}]}
{"workload": "txn", "rows": [{"operation": "get", "clients": 64, "peer": "shoal", "per_second": 12345, "ratio": 1}]}`

func TestPageAndChart(t *testing.T) {
	dir := t.TempDir()
	page, chart, file := filepath.Join(dir, "page.md"), filepath.Join(dir, "chart.svg"), filepath.Join(dir, "result.json")
	begin, end := "<!-- figures: written by `make measure NAME=compare` -->\n", "<!-- end of figures -->\n"
	require.NoError(t, os.WriteFile(page, []byte("before\n"+begin+"old\n"+end+"after\n"), 0o600))
	require.NoError(t, os.WriteFile(file, []byte(results), 0o600))
	require.NoError(t, comparison([]string{page, chart, file}))
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Equal(t, "before\n"+begin+`
| | clients | store | per second | min–max | ratio | p50 ms | p99 ms | CPU µs | client | MiB |
|---|--:|---|--:|--:|--:|--:|--:|--:|--:|--:|
| put | 1 | shoal | 900 | 800–1000 | 1.00 | 0.00 | 0.00 | 0 | 0 | 0 |
| put |  | etcd | 450 | 0–0 | 2.00 | 0.00 | 0.00 | 0 | 0 | 0 |
| txn get | 64 | shoal | 12345 | 0–0 | 1.00 | 0.00 | 0.00 | 0 | 0 | 0 |

`+end+"after\n", string(text))
	drawn, err := os.ReadFile(chart)
	require.NoError(t, err)
	require.NoError(t, xml.Unmarshal(drawn, new(struct{})))
	for _, part := range []string{"puts per second", "gets in transactions per second", ">12.3k<", ">64 clients<", ">1 client<"} {
		require.Equal(t, 1, strings.Count(string(drawn), part), part)
	}

	require.NoError(t, os.WriteFile(page, []byte("nothing"), 0o600))
	require.ErrorContains(t, comparison([]string{page, chart, file}), "page.md lacks the lines")
}

const growing = `
{"workload": "raw", "value_size": 128, "regions": 1, "keys": 100000, "rows": [
  {"operation": "put", "clients": 256, "per_second": 20000, "servers_us_per_op": 30, "p99_us": 9000, "servers_memory_bytes": 2097152},
  {"operation": "put", "clients": 1, "per_second": 900},
  {"operation": "get", "clients": 256, "per_second": 80000, "servers_us_per_op": 5.04, "p99_us": 7000},
  {"operation": "get", "clients": 1, "per_second": 6000}]}
{"workload": "raw", "value_size": 128, "regions": 1, "keys": 10000000, "rows": [
  {"operation": "put", "clients": 256, "per_second": 18000},
  {"operation": "get", "clients": 256, "per_second": 70000}]}`

// The name of a point in the table is its difference from the first one.
func TestGrowth(t *testing.T) {
	dir := t.TempDir()
	page, file := filepath.Join(dir, "page.md"), filepath.Join(dir, "result.json")
	begin, end := "<!-- figures: written by `make measure NAME=growth` -->\n", "<!-- end of figures -->\n"
	require.NoError(t, os.WriteFile(page, []byte(begin+end), 0o600))
	require.NoError(t, os.WriteFile(file, []byte(growing), 0o600))
	require.NoError(t, growth([]string{page, file}))
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Equal(t, begin+`
| | puts per second | CPU µs | p99 ms | gets per second | CPU µs | p99 ms | MiB |
|---|--:|--:|--:|--:|--:|--:|--:|
| 256 clients, 128 bytes, 1 region, 100,000 keys | 20000 | 30.0 | 9.0 | 80000 | 5.0 | 7.0 | 2 |
| 1 client | 900 | 0.0 | 0.0 | 6000 | 0.0 | 0.0 | 0 |
| 10,000,000 keys | 18000 | 0.0 | 0.0 | 70000 | 0.0 | 0.0 | 0 |

`+end, string(text))
}
