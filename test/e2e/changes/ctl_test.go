//go:build e2e

package changes

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// watchLine is a line of `ctl watch -o json`.
type watchLine struct {
	Key, Value string
	Deleted    bool
	CommitTS   uint64 `json:"commit_ts"`
	Resolved   uint64
}

// ctlWatch runs `ctl watch` to its end.
func (c *cluster) ctlWatch(args ...string) (lines []watchLine, from string) {
	return c.parseWatch(c.Run(append([]string{"ctl", "-o", "json", "watch"}, args...)...))
}

// parseWatch returns the lines of JSON in the output of `ctl watch`, and the --from at its end.
func (c *cluster) parseWatch(output string) (lines []watchLine, from string) {
	for text := range strings.Lines(output) {
		if strings.HasPrefix(text, "{") {
			var line watchLine
			require.NoError(c.t, json.Unmarshal([]byte(text), &line), text)
			lines = append(lines, line)
		}
	}
	next := regexp.MustCompile(`continue with --from (\d+)`).FindStringSubmatch(output)
	require.Len(c.t, next, 2, output)
	return lines, next[1]
}

// A signal ends the command during writes, and then all stores are killed. The next run, with the --from that
// the first one has printed, shows all other changes.
func ctlAfterASignal(c *cluster, t *testing.T) {
	first := process.Start(t, filepath.Join(t.TempDir(), "watch.log"), process.Binary(t),
		"ctl", "--pd", c.PD(), "-o", "json", "watch", "signal", "--from", fmt.Sprint(c.now()))
	want := make(map[string]uint64)
	write := func() {
		key := fmt.Sprint("signal", len(want))
		want[key] = c.write(map[string]string{key: "1"}, onePC)
	}
	require.Eventually(t, func() bool {
		write()
		return strings.Count(first.Output(), `"resolved"`) > 2
	}, testTimeout, poll)
	write()
	first.Stop()
	write()
	lines, from := c.parseWatch(first.Output())
	c.restartStores()
	write()
	rest, _ := c.ctlWatch("signal", "--from", from, "--until", fmt.Sprint(c.now()))
	got := make(map[string]uint64)
	for _, line := range append(lines, rest...) {
		if line.Resolved == 0 {
			got[line.Key] = line.CommitTS
		}
	}
	require.Equal(t, want, got)
}

// Two runs of the command, the second with the --from that the first one has printed, show each change once.
func ctlContinues(c *cluster, t *testing.T) {
	from := c.now()
	var want []string
	var middle uint64
	for i := range 10 {
		c.write(map[string]string{fmt.Sprintf("ctl%d", 9-i): fmt.Sprint(i)})
		want = append(want, fmt.Sprintf("ctl%d=%d", 9-i, i))
		if i == 4 {
			middle = c.now()
		}
	}
	c.write(map[string]string{"ctl0": ""})
	want = append(want, "ctl0=")
	var got []string
	next := fmt.Sprint(from)
	for _, until := range []uint64{middle, c.now()} {
		var lines []watchLine
		lines, next = c.ctlWatch("ctl", "--from", next, "--until", fmt.Sprint(until), "--sorted")
		require.Equal(t, fmt.Sprint(until), next)
		for _, line := range lines {
			if line.Resolved == 0 {
				got = append(got, line.Key+"="+line.Value)
				require.Equal(t, line.Value == "", line.Deleted)
			}
		}
		require.Equal(t, until, lines[len(lines)-1].Resolved)
	}
	require.Equal(t, want, got)
}
