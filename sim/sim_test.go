package sim

import (
	"fmt"
	"os"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// A run has a small heap and much garbage, whose collection would cost a quarter of the tests' time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(1000)
	if args := os.Args[1:]; len(args) > 1 && (args[0] == hashesChild || args[0] == huntChild) {
		if err := runChild(args); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	m.Run()
}

// A cluster runs in one goroutine, and the same seed gives the same run twice.
func TestRunsRepeat(t *testing.T) {
	for seed := uint64(1); seed <= size.Pick[uint64](1, 5); seed++ {
		first := Run(Default(seed), nil)
		require.NoError(t, first.Err())
		require.Greater(t, first.Counts.Answered, 1000, "%+v", first)
		require.Equal(t, first, Run(Default(seed), nil), "seed %d does not repeat itself", seed)
	}
}
