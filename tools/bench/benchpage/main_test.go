package main

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The first run of the bank is of an earlier call. The measurement was interrupted after Shoal's first gets.
const recorded = `
{"load": "bank", "system": "shoal", "began": 1, "seconds": 1, "clients": 4, "rate": 7}
{"load": "bank", "system": "postgresql", "began": 1, "seconds": 10, "clients": 64, "rate": 2000, "p99_ms": 80, "cpu_us": 600}
{"load": "bank", "system": "shoal", "began": 2, "seconds": 10, "clients": 64, "rate": 9000, "p99_ms": 30, "cpu_us": 100}
{"load": "bank", "system": "shoal", "began": 2, "seconds": 10, "clients": 64, "rate": 4000, "p99_ms": 10, "cpu_us": 300}
{"load": "bank", "system": "shoal", "began": 2, "seconds": 10, "clients": 64, "rate": 5000, "p99_ms": 20, "cpu_us": 200}
{"load": "bank", "system": "client-go", "began": 2, "seconds": 10, "clients": 64, "rate": 500}
{"load": "get", "system": "shoal", "began": 2, "seconds": 10, "clients": 64, "rate": 30000}
{"load": "raw-put", "system": "baseline", "began": 2, "seconds": 3, "clients": 64, "rate": 12345}`

// The test writes a copy of the real page, so it also fails if that has lost its markers.
func TestTheManualGetsTheMediansOfTheLatestRuns(t *testing.T) {
	root := t.TempDir()
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(root, name))
		require.NoError(t, err)
		return string(text)
	}
	require.NoError(t, os.MkdirAll(filepath.Join(root, filepath.Dir(pageFile)), 0o700))
	text, err := os.ReadFile(filepath.Join("../../..", pageFile))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(root, pageFile), text, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(root, "results"), []byte(recorded), 0o600))
	all, err := readResults(filepath.Join(root, "results"))
	require.NoError(t, err)
	require.NoError(t, writeManual(root, all))

	page := read(pageFile)
	require.Contains(t, page, "| 5,000 (4,000–9,000) | PostgreSQL | 2,000 (2,000) | **2.50** | 20.0 / 80.0 | 200 / 600 |")
	require.Contains(t, page, "| 30,000 (30,000) | PostgreSQL | – | **–** |")
	require.Contains(t, page, "median of 1 to 3 runs of 10 s, with 64 concurrent clients")
	require.NotContains(t, page, "12,345")
	require.Contains(t, all.summary(), "12,345")
	chart := read(chartFile)
	require.NoError(t, xml.Unmarshal([]byte(chart), new(struct{})))
	require.Contains(t, chart, ">0.25</text>")
	require.NotRegexp(t, "NaN|Inf", chart)

	require.NoError(t, writeManual(root, all))
	require.Equal(t, page, read(pageFile))
	require.NoError(t, os.WriteFile(filepath.Join(root, pageFile), []byte("nothing"), 0o600))
	require.ErrorContains(t, writeManual(root, all), "benchmarks.md lacks the lines")
}
