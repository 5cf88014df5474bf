package ctl

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARestoreCountsOneLaterChange(t *testing.T) {
	require.Regexp(t, "and 1 later change$", new(restores).text(&shownRestore{Until: 1, Changes: 1}, 0))
}
