//go:build e2e

package ctl

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/shoaltest"
)

// The client for raw keys names refusals, too: here the only store that runs has no leader for the region.
func TestARawWriteNamesTheRefusal(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(3))
	t.Setenv(endpointsVariable, c.PD())
	ctl(t, "kv", "put", "k", "v", "--txn=false")
	c.StopStore(1)
	c.StopStore(2)
	_, err := runWith("", "kv", "put", "k", "w", "--timeout", "4s") // the store may still lead when it takes this
	require.ErrorContains(t, err, "the write may have happened or not")
	for _, command := range []string{"kv get k", "kv put k w"} {
		timesOut(t, "", command, "the stores have refused this for TIMEOUT; the last reason: region ")
	}
}
