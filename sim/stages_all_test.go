//go:build sim

package sim

import (
	"testing"
)

func TestVirtualStages2B(t *testing.T) { runStages(t, stages2B) }

func TestVirtualStages2C(t *testing.T) { runStages(t, stages2C) }

func TestVirtualStages3B(t *testing.T) { runStages(t, stages3B) }
