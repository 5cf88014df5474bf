package node

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSpareCPU(t *testing.T) {
	for name, c := range map[string]struct {
		use   cpuUse
		spare uint64
	}{
		"alone on its machine":   {cpuUse{cores: 4, used: 1, idle: 3}, 75},
		"idle on a busy machine": {cpuUse{cores: 4, idle: 0.5}, 12},
		"at its quota":           {cpuUse{cores: 0.25, capped: true, used: 0.26, idle: 3}, 0},
		"below its quota":        {cpuUse{cores: 0.25, capped: true, used: 0.125}, 50},
	} {
		require.Equal(t, c.spare, c.use.sparePercent(), name)
	}
}
