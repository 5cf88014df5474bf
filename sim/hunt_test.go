//go:build sim

package sim

import (
	"bytes"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// sample are the bugs of the small size: one that a script detects, and one that random runs detect.
var sample = []string{"old-term-commit", "ack-before-sync"}

// huntSeeds is the number of random runs for each bug, after the scripts.
const huntSeeds = 200

// TestSensitivity builds the product once for every bug, and runs the scripts and the seeds to detect it.
// Each bug is a subtest. All of them need hours; `make test-long NAME='TestSensitivity/[a-c].*'` runs a part.
func TestSensitivity(t *testing.T) {
	var table bytes.Buffer
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "bug\tpitfall\tcaught by\twhat was seen")
	caught, hunted := 0, 0
	for _, b := range everyBug() {
		if !size.Full() && !slices.Contains(sample, b.name) {
			continue
		}
		t.Run(b.name, func(t *testing.T) {
			hunted++
			by, what := hunt(t, b)
			if by != "" {
				caught++
			} else {
				by = "NOT CAUGHT"
			}
			t.Logf("%s: %.100s", by, what)
			fmt.Fprintf(w, "%s\t%s\t%s\t%.100s\n", b.name, b.pitfall, by, what)
		})
	}
	require.Positive(t, hunted, "no bug has this name")
	require.NoError(t, w.Flush())
	t.Logf("%d of %d deliberate bugs caught\n%s", caught, hunted, table.String())
	require.GreaterOrEqual(t, caught*100, hunted*95, "too much passes unseen")
}

var (
	verdict = regexp.MustCompile(`(?m)^VERDICT (\S+ ?\S*): (.*)$`)
	played  = regexp.MustCompile(`(?m)^PLAYED .*$`)
)

// hunt builds the product with the bug, and runs the scripts and seeds. by is empty if the bug was not
// detected.
func hunt(t *testing.T, b bug) (by, what string) {
	if b.pitfall == libraryPitfall {
		return huntInLibrary(t, b)
	}
	dir := t.TempDir()
	binary := filepath.Join(dir, "sim.test")
	build := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", b.overlay(t, dir), "-o", binary, ".")
	out, err := build.CombinedOutput()
	if err != nil {
		t.Errorf("%s does not build:\n%s", b.name, out)
		return "", "does not build"
	}
	run := exec.Command(binary, huntChild, fmt.Sprint(huntSeeds), b.data())
	out, err = run.CombinedOutput()
	if m := verdict.FindStringSubmatch(string(out)); m != nil {
		var seed uint64
		if _, err := fmt.Sscanf(m[1], "seed %d", &seed); err == nil {
			require.NoError(t, runWithData(seed, b.data()), "the seed fails without %s, too", b.name)
		}
		return m[1], m[2]
	}
	if i := bytes.Index(out, []byte("panic: ")); i >= 0 {
		line, _, _ := strings.Cut(string(out[i:]), "\n")
		return "the product itself", line
	}
	if err != nil {
		t.Errorf("%s: %s\n%s", b.name, err, out)
	}
	return "", string(played.Find(out))
}

var libraryVerdict = regexp.MustCompile(`VERDICT (seed \d+): (.*)`)

// huntInLibrary is hunt for a bug of package replica.
func huntInLibrary(t *testing.T, b bug) (by, what string) {
	out, err := exec.Command("go", "test", "-vet=off", "-overlay", b.overlay(t, t.TempDir()),
		"-run", "^TestRunsAreWorthTheirName$", "../replica/replicatest").CombinedOutput()
	if m := libraryVerdict.FindSubmatch(out); m != nil {
		return "replicatest, " + string(m[1]), string(m[2])
	}
	require.NoError(t, err, "%s", out)
	return "", ""
}

// data returns what the clients must use to detect the bug, or an empty string. The name of a pitfall of
// transactions begins with T (T1 to T19) or is an anomaly.
func (b *bug) data() string {
	switch {
	case b.pitfall == "keyspaces":
		return "keyspaces"
	case strings.HasPrefix(b.name, "careless-"):
		return "careless"
	case b.pitfall == kindPitfall:
		return "kinds"
	case strings.ContainsAny(b.pitfall[:1], "TG"):
		return "txn"
	}
	return ""
}
