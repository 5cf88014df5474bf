//go:build e2e

package failover

import (
	"bytes"
	"context"
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// The value needs much longer to cross the client's link than the client waits for a silent store.
func TestASlowLinkCarriesALargeValue(t *testing.T) { carryLargeValue(t, 1) }

// The value needs much longer to reach the followers than they wait for a heartbeat.
func TestSlowLinksBetweenStoresCarryALargeValue(t *testing.T) { carryLargeValue(t, 3) }

// carryLargeValue puts and gets a large value in a cluster whose links are all slow.
func carryLargeValue(t *testing.T, stores int) {
	size.OnlyFull(t)
	const (
		valueSize = 6 << 20
		// The tap passes at most 32 KiB after each pause, which makes 640 KiB a second.
		pause    = 50 * time.Millisecond
		crossing = valueSize / (32 << 10) * pause
	)
	c, tap := startBehindTap(t, 3, stores)
	db, err := shoal.Open(t.Context(), c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	defer db.Close()
	key, value := []byte("large"), make([]byte, valueSize)
	_, _ = rand.Read(value) // it never fails
	require.NoError(t, db.Put(t.Context(), key, []byte("small")))
	requireSameTerms := watchTerms(t, c)
	tap.Delay(pause)

	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
	defer cancel()
	began := time.Now()
	require.NoError(t, db.Put(ctx, key, value))
	put := time.Since(began)
	read, err := db.Get(ctx, key)
	require.NoError(t, err)
	get := time.Since(began) - put
	t.Logf("the put took %v, and the get %v", put.Round(time.Millisecond), get.Round(time.Millisecond))
	require.True(t, bytes.Equal(value, read), "the value has changed")
	require.GreaterOrEqual(t, min(put, get), crossing, "the link must be slow")
	requireSameTerms()
}
