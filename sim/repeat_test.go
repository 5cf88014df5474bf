//go:build sim

package sim

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every seed of the corpus gives the run whose hash is recorded.
func TestCorpus(t *testing.T) { runCorpus(t, math.MaxInt) }

// Every script gives the same run each time.
func TestScriptsRepeat(t *testing.T) {
	eachScript(t, func(t *testing.T, text string) {
		first, err := RunScript(text, nil)
		require.NoError(t, err)
		again, err := RunScript(text, nil)
		require.NoError(t, err)
		require.Equal(t, first, again)
	})
}

func TestSeedsDiffer(t *testing.T) {
	require.NotEqual(t, Run(Default(1), nil).Hash, Run(Default(2), nil).Hash)
}
