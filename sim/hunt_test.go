//go:build sim

package sim

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// sample are the bugs of the small size: one that a script detects, and one that random runs detect.
var sample = []string{"old-term-commit", "ack-before-sync"}

// huntSeeds is the number of random runs for each bug, after the scripts.
const huntSeeds = 200

// TestSensitivity runs the scripts and the seeds with every bug, and logs what has detected it. Each bug is a
// subtest.
func TestSensitivity(t *testing.T) {
	files, switched := withSwitches(t, everyBug())
	shared := buildWith(t, files)
	if size.Full() {
		out, err := exec.Command(shared.simulator, huntChild, "3", "").CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Regexp(t, played, string(out), "the shared build fails without a bug")
	}
	var caught, hunted atomic.Int64
	t.Cleanup(func() {
		require.Positive(t, hunted.Load(), "no bug has this name")
		t.Logf("%d of %d deliberate bugs caught", caught.Load(), hunted.Load())
		require.GreaterOrEqual(t, caught.Load()*100, hunted.Load()*95, "too much passes unseen")
	})
	for _, b := range everyBug() {
		if !size.Full() && !slices.Contains(sample, b.name) {
			continue
		}
		t.Run(b.name, func(t *testing.T) {
			t.Parallel()
			hunted.Add(1)
			broken := shared
			if !switched[b.name] {
				broken = buildWith(t, b.apply(t))
			}
			by, what := broken.hunt(t, b)
			if by != "" {
				caught.Add(1)
			}
			t.Logf("%s (%s): %s: %.100s", b.name, b.pitfall, cmp.Or(by, "NOT CAUGHT"), what)
		})
	}
}

// brokenBuild has the paths of an overlay for the go command, and of this package's tests built with it.
type brokenBuild struct{ overlay, simulator string }

func buildWith(t *testing.T, files sources) brokenBuild {
	dir, replace := t.TempDir(), map[string]string{}
	for i, path := range slices.Sorted(maps.Keys(files)) {
		replace[path] = filepath.Join(dir, fmt.Sprint(i, "-", filepath.Base(path)))
		require.NoError(t, os.WriteFile(replace[path], []byte(files[path]), 0o600))
	}
	instruction, err := json.Marshal(map[string]any{"Replace": replace})
	require.NoError(t, err)
	b := brokenBuild{filepath.Join(dir, "overlay.json"), filepath.Join(dir, "sim.test")}
	require.NoError(t, os.WriteFile(b.overlay, instruction, 0o600))
	out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", b.overlay, "-o", b.simulator,
		".").CombinedOutput()
	require.NoError(t, err, "a deliberate bug does not compile:\n%s", out)
	return b
}

// run runs a command with the bug switched on, and returns its output.
func (b *bug) run(command string, args ...string) ([]byte, error) {
	cmd := exec.Command(command, args...)
	cmd.Env = append(os.Environ(), bugVariable+"="+b.name)
	return cmd.CombinedOutput()
}

var (
	verdict = regexp.MustCompile(`(?m)^VERDICT (\S+ ?\S*): (.*)$`)
	played  = regexp.MustCompile(`(?m)^PLAYED .*$`)
)

// hunt runs the scripts and seeds with a bug of this build. by is empty if the bug was not detected.
func (build brokenBuild) hunt(t *testing.T, b bug) (by, what string) {
	if b.pitfall == libraryPitfall {
		return build.huntInLibrary(t, b)
	}
	out, err := b.run(build.simulator, huntChild, fmt.Sprint(huntSeeds), b.data())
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
func (build brokenBuild) huntInLibrary(t *testing.T, b bug) (by, what string) {
	out, err := b.run("go", "test", "-count=1", "-vet=off", "-overlay", build.overlay,
		"-run", "^TestRunsAreWorthTheirName$", "../replica/replicatest")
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
	case strings.HasPrefix(b.name, "own-") && b.pitfall[0] == 'T':
		return "own"
	case b.pitfall == kindPitfall:
		return "kinds"
	case strings.ContainsAny(b.pitfall[:1], "TG"):
		return "txn"
	}
	return ""
}
