// Package connect (internal) connects tests to their clusters.
package connect

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client"
)

// To returns a connection to a cluster without TLS, which ends with the test.
func To(t testing.TB, pd string) *client.Cluster {
	c, err := client.New(client.Options{PD: pd})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}
