//go:build e2e || racetest

package local_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Tools compare the versions of the scheduler and of the stores.
func TestOneVersionOfTheProtocol(t *testing.T) {
	require.Equal(t, "v"+node.Version, api.PDVersion)
}
