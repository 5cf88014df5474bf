package sim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/require"
)

// bug is one small change that breaks the product. The share of bugs that the simulator detects shows how
// useful it is. The product contains no switch for them: a test builds it with a replaced file (go build
// -overlay).
type bug struct {
	name string
	// pitfall is the known mistake that the bug represents.
	pitfall string
	file    string
	// old must occur in the file exactly once. broken replaces it.
	old, broken string
	// also is a second change, for a bug against which the product has two protections.
	also *bug
}

// SHOAL_BUGS selects the bugs: all, or names separated by commas. Without it the test runs a sample.
// SHOAL_BUG_SEEDS is the number of random runs for each bug, after the scripts.
const (
	bugsEnv      = "SHOAL_BUGS"
	bugSeedsEnv  = "SHOAL_BUG_SEEDS"
	childEnv     = "SHOAL_SIM_CHILD"
	childDataEnv = "SHOAL_SIM_CHILD_DATA"
)

// sample are the bugs in every test run: one that a script detects, and one that random runs detect.
var sample = []string{"old-term-commit", "ack-before-sync"}

// TestSensitivity builds the product once for every bug, and runs the scripts and the seeds to detect it.
func TestSensitivity(t *testing.T) {
	chosen := chooseBugs(t)
	var table bytes.Buffer
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "bug\tpitfall\tcaught by\twhat was seen")
	caught := 0
	for _, b := range chosen {
		by, what := hunt(t, b)
		if by != "" {
			caught++
		} else {
			by = "NOT CAUGHT"
		}
		t.Logf("%s: %s: %.100s", b.name, by, what)
		fmt.Fprintf(w, "%s\t%s\t%s\t%.100s\n", b.name, b.pitfall, by, what)
	}
	require.NoError(t, w.Flush())
	t.Logf("%d of %d deliberate bugs caught\n%s", caught, len(chosen), table.String())
	require.GreaterOrEqual(t, caught*100, len(chosen)*95, "too much passes unseen")
}

func everyBug() []bug {
	return slices.Concat(bugs, leaseBugs, regionBugs, pitfallBugs, schedulerBugs, hangBugs, memoryBugs, lazyApplyBugs,
		txnBugs, closedBugs, groupBugs, diskBugs, feedBugs, keyspaceBugs)
}

func chooseBugs(t *testing.T) (chosen []bug) {
	names := sample
	switch env := os.Getenv(bugsEnv); env {
	case "":
	case "all":
		return everyBug()
	default:
		names = strings.Split(env, ",")
	}
	for _, name := range names {
		found := false
		for _, b := range everyBug() {
			if b.name == name {
				chosen, found = append(chosen, b), true
			}
		}
		require.True(t, found, "no bug is called %s", name)
	}
	return chosen
}

var (
	verdict = regexp.MustCompile(`(?m)^VERDICT (\S+ ?\S*): (.*)$`)
	played  = regexp.MustCompile(`(?m)^PLAYED .*$`)
)

// hunt builds the product with the bug, and runs the scripts and seeds. by is empty if the bug was not
// detected.
func hunt(t *testing.T, b bug) (by, what string) {
	dir := t.TempDir()
	binary := filepath.Join(dir, "sim.test")
	build := exec.Command("go", "test", "-c", "-overlay", b.overlay(t, dir), "-o", binary, ".")
	out, err := build.CombinedOutput()
	if err != nil {
		t.Errorf("%s does not build:\n%s", b.name, out)
		return "", "does not build"
	}
	seeds := "200"
	if env := os.Getenv(bugSeedsEnv); env != "" {
		seeds = env
	}
	run := exec.Command(binary, "-test.run", "^TestBudget$", "-test.v", "-test.timeout", "1h")
	// The runs are short, so rare garbage collection is sufficient.
	run.Env = append(os.Environ(), childEnv+"="+seeds, childDataEnv+"="+b.data(), "GOGC=800")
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

// data returns what the clients must use to detect the bug, or an empty string. The name of a pitfall of
// transactions begins with T (T1 to T19) or is an anomaly.
func (b *bug) data() string {
	switch {
	case b.pitfall == "keyspaces":
		return "keyspaces"
	case strings.ContainsAny(b.pitfall[:1], "TG"):
		return "txn"
	}
	return ""
}

// overlay writes the changed files and the overlay file for the go command.
func (b *bug) overlay(t *testing.T, dir string) string {
	replace := map[string]string{}
	for c := b; c != nil; c = c.also {
		path, err := filepath.Abs(filepath.Join("..", c.file))
		require.NoError(t, err)
		from := path
		if earlier, ok := replace[path]; ok {
			from = earlier
		}
		source, err := os.ReadFile(from)
		require.NoError(t, err)
		require.Equal(t, 1, strings.Count(string(source), c.old), "%s: the place in %s has changed: mend the bug", b.name,
			c.file)
		replace[path] = filepath.Join(dir, filepath.Base(c.file))
		require.NoError(t, os.WriteFile(replace[path], []byte(strings.Replace(string(source), c.old, c.broken, 1)), 0o600))
	}
	instruction, err := json.Marshal(map[string]any{"Replace": replace})
	require.NoError(t, err)
	overlay := filepath.Join(dir, "overlay.json")
	require.NoError(t, os.WriteFile(overlay, instruction, 0o600))
	return overlay
}

// TestBugsFit checks that every bug can still be applied to the source.
func TestBugsFit(t *testing.T) {
	seen := map[string]bool{}
	for _, b := range everyBug() {
		require.False(t, seen[b.name], b.name)
		seen[b.name] = true
		b.overlay(t, t.TempDir())
	}
}

// TestBudget runs in a build with a bug. By itself it does nothing.
func TestBudget(t *testing.T) {
	seeds, err := strconv.ParseUint(os.Getenv(childEnv), 10, 64)
	if err != nil {
		return
	}
	files, err := filepath.Glob("testdata/scripts/*.txt")
	require.NoError(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		if _, err := RunScript(string(text), nil); err != nil {
			fmt.Printf("VERDICT script %s: %s\n", strings.TrimSuffix(filepath.Base(file), ".txt"), firstLine(err))
			return
		}
	}
	for seed := uint64(1); seed <= seeds; seed++ {
		if err := runWithData(seed, os.Getenv(childDataEnv)); err != nil {
			fmt.Printf("VERDICT seed %d: %s\n", seed, firstLine(err))
			return
		}
	}
	fmt.Printf("PLAYED %d seeds\n", seeds)
}

// runWithData runs a seed with the kind of data that a bug needs.
func runWithData(seed uint64, data string) error {
	cfg := Draw(seed)
	switch data {
	case "txn":
		cfg.SetTxn(true)
	case "keyspaces":
		cfg.SetKeyspaces()
	}
	r := Run(cfg, nil)
	return r.Err()
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}
