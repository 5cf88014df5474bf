package node

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEnsureProcessors(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
	for _, c := range []struct {
		variable    string
		cores, want int
	}{{"1", 1, 1}, {"", 1, 2}, {"", 2, 2}} {
		t.Setenv(processorsVariable, c.variable)
		runtime.GOMAXPROCS(c.cores)
		require.Equal(t, c.cores, EnsureProcessors())
		require.Equal(t, c.want, runtime.GOMAXPROCS(0), "%+v", c)
	}
}
