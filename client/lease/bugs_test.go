//go:build sim

package lease

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// bugs each remove one guarantee. The simulation must then fail with the symptom.
var bugs = []struct{ name, file, old, broken, symptom string }{
	{
		"renewal-revives", "lease.go", "if err := cmp.Or(err, l.checkUsable()); err != nil {",
		"if l != nil { l.Ended = false }; if err := cmp.Or(err, l.checkUsable()); err != nil {", "has come back",
	},
	{"expiry-compares-no-versions", "keys.go", "return sameWrite &&", "return (sameWrite || true) &&", "the permanent key"},
	{"no-grace", "visit.go", "maxGraces = 3", "maxGraces = 0", "no grace after an outage"},
	{
		"put-with-ended-lease", "keys.go", "cmp.Or(err, t.parseLease(row).checkUsable())", "cmp.Or(err); _ = row",
		"a put with an ended lease",
	},
	{"expiry-during-restore", "restore.go", "if newest == 0 {", "if true {", "the checksum of a restore"},
	{"skipped-timestamps-count", "sweeper.go", "maxAhead = 10 * time.Second", "maxAhead = 0", "expired early"},
}

// TestDeliberateLeaseBugs runs the simulation with each bug. At the small size it only checks that the bugs
// still fit the source.
func TestDeliberateLeaseBugs(t *testing.T) {
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			file, err := filepath.Abs(b.file)
			require.NoError(t, err)
			source, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Equal(t, 1, strings.Count(string(source), b.old), "the place has changed: mend the bug")
			size.OnlyFull(t)
			broken, overlay := filepath.Join(t.TempDir(), "broken.go"), filepath.Join(t.TempDir(), "overlay.json")
			require.NoError(t, os.WriteFile(broken, []byte(strings.Replace(string(source), b.old, b.broken, 1)), 0o600))
			instruction, err := json.Marshal(map[string]any{"Replace": map[string]string{file: broken}})
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(overlay, instruction, 0o600))
			out, err := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "-run", "TestSimulatedLeases").CombinedOutput()
			require.Error(t, err, "the bug is not found")
			require.Contains(t, string(out), b.symptom)
		})
	}
}
