package main

import (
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

func TestTheSummaryHasTheMediansOfTheLatestRuns(t *testing.T) {
	file := filepath.Join(t.TempDir(), "results")
	require.NoError(t, os.WriteFile(file, []byte(recorded), 0o600))
	all, err := readResults(file)
	require.NoError(t, err)
	require.Regexp(t, `bank +shoal +3 +5000 \(4000–9000\) +2.50 +– +20.0 +200 `, all.summary())
	require.Regexp(t, `get +shoal +1 +30000 \(30000–30000\) +– `, all.summary())
}
