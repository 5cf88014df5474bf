//go:build sim

package sim

import (
	"testing"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

func stageSeeds() uint64 { return size.Pick[uint64](1, 200) }

func TestVirtualStages2B(t *testing.T) { runStages(t, stageSeeds(), stages2B) }

func TestVirtualStages2C(t *testing.T) { runStages(t, stageSeeds(), stages2C) }

func TestVirtualStages3B(t *testing.T) { runStages(t, stageSeeds(), stages3B) }
