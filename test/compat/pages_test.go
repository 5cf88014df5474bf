package compat

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/compat/promise"
)

func readPage(t *testing.T, name string) string {
	text, err := os.ReadFile("../../" + name)
	require.NoError(t, err)
	return string(text)
}

// TestPagesNameTheReleases fails if a step of making a release was left out.
func TestPagesNameTheReleases(t *testing.T) {
	changelog := readPage(t, "CHANGELOG.md")
	for _, r := range feature.Releases() {
		section := fmt.Sprintf(`(?m)^## %s( \(unreleased\))?\n\nFeature level %d\.`, regexp.QuoteMeta(r.Name), r.Level)
		require.True(t, regexp.MustCompile(section).MatchString(changelog),
			"CHANGELOG.md needs a section %s that begins with \"Feature level %d.\"", r.Name, r.Level)
	}
	_, install, _ := strings.Cut(readPage(t, "docs/operate/install.md"), "apt install ./shoal_")
	require.True(t, strings.HasPrefix(install, feature.Version+"_"), "docs/operate/install.md must install %s", feature.Version)
}

// A reader who upgrades must find the duties and the features of each release before its fixes.
func TestEachReleaseBeginsWithWhatToDo(t *testing.T) {
	releases := strings.Split(readPage(t, "CHANGELOG.md"), "\n## ")[1:]
	heading := regexp.MustCompile(`(?m)^\*\*.+\*\*$`)
	first := []string{"**What you must do**", "**New**"}
	for _, release := range releases[:len(releases)-1] { // nobody upgrades to the first release
		name, _, _ := strings.Cut(release, "\n")
		if found := heading.FindAllString(release, 2); found != nil { // a release that has just begun is empty
			require.Equal(t, first, found, name)
		}
		if name == "0.7.0" { // the earlier releases have only their upgrade steps
			first = first[:1]
		}
	}
}

var metricRow = regexp.MustCompile("(?m)^\\| `(\\w+)` \\|")

// TestPromisedMetricNames also covers the metrics that appear only with their first event, which
// TestPromisedAnswers cannot see. `make docs` writes the page from the metrics that the code registers.
func TestPromisedMetricNames(t *testing.T) {
	own, _, found := strings.Cut(readPage(t, "docs/reference/metrics.md"), "\n## Libraries\n")
	require.True(t, found)
	var have []string
	for _, row := range metricRow.FindAllStringSubmatch(own, -1) {
		have = append(have, row[1])
	}
	promise.Metric.Keep(t, "promised/metric-names.txt", have)
}
