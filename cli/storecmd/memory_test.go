package storecmd

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
)

type resized []config.Size

func (r *resized) ResizeMemory(size config.Size) error {
	*r = append(*r, size)
	return nil
}

func TestAStoreFollowsTheSizeOfItsContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		shares, got := []config.Size{8, 4, 4, 0, 16}, new(resized)
		followMemory(ctx, got, 8, func() config.Size {
			share := shares[0]
			if shares = shares[1:]; len(shares) == 0 {
				cancel()
			}
			return share
		}, zap.NewNop())
		require.Equal(t, &resized{4, 16}, got)
	})
}
