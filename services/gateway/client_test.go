package gateway

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAnIdleClientStaysOnlyForReceipts(t *testing.T) {
	c := &spaceClient{membership: membership{idleSince: time.Unix(1000, 0)}}
	late := c.idleSince.Add(clientLingers)
	require.False(t, c.needless(late), "another gateway may have left receipts")
	c.foundNoReceipts.Store(true)
	require.False(t, c.needless(late.Add(-time.Second)))
	require.True(t, c.needless(late))
	c.writesReceipts.Store(true)
	require.False(t, c.needless(late))
}
