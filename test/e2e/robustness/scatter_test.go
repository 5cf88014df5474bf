//go:build e2e

package robustness

import (
	"net/http"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// A scatter distributes a group of regions, and their leaders, over all stores, without the help of the
// balancers.
func TestScatter(t *testing.T) {
	mostlyWaits(t)
	f := startFleet(t, 1, smallPieces(t, 768))
	f.join(3)
	f.quick()
	rest := f.fill(12)
	f.must(http.MethodPost, "/config", map[string]any{
		"leader-schedule-limit": 0, "region-schedule-limit": 0,
		"hot-region-schedule-limit": 0,
	})
	f.join(2)
	f.within(placementLimit(), "every region is well", f.amiss)
	require.NotEmpty(t, f.uneven(0.25), "nobody moves anything unasked")
	// The scheduler rejects a region for a short time after its split.
	f.within(placementLimit(), "every region is on its way", func() string {
		args := []string{"ctl", "--timeout", "20s", "region", "scatter", "--group", "all"}
		for _, r := range f.Regions() {
			args = append(args, strconv.FormatUint(r.ID, 10))
		}
		if out, err := f.Command(args...).CombinedOutput(); err != nil {
			return string(out)
		}
		return ""
	})
	f.within(placementLimit(), "the regions are spread", func() string {
		if what := f.uneven(0.25); what != "" {
			return what
		}
		return f.amiss()
	})
	rest()
}
