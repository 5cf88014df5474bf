package compat

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/compat/promise"
)

func readPage(t *testing.T, name string) string {
	text, err := os.ReadFile("../../" + name)
	require.NoError(t, err)
	return string(text)
}

var metricRow = regexp.MustCompile("(?m)^\\| `(\\w+)` \\|")

// TestPromisedMetricNames also covers the metrics that appear only with their first event, which
// TestPromisedAnswers cannot see. `make docs` writes the page from the metrics that the code registers.
func TestPromisedMetricNames(t *testing.T) {
	own, _, found := strings.Cut(readPage(t, "docs/metrics.md"), "\n## Libraries\n")
	require.True(t, found)
	var have []string
	for _, row := range metricRow.FindAllStringSubmatch(own, -1) {
		have = append(have, row[1])
	}
	promise.Keep(t, "promised/metric-names.txt", have)
}
