package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/registration"
)

// slowBlobs has two blob files with garbage, and rewrites pace of them in a round.
type slowBlobs struct {
	erasable
	pace, erasures, rounds int
}

func (s *slowBlobs) Erase(context.Context, []engine.Range) ([]uint64, error) {
	s.erasures++
	return []uint64{1, 2}, nil
}

func (s *slowBlobs) RewriteBlobs(_ context.Context, blobs []uint64, _ time.Duration, _ int64) ([]uint64, error) {
	s.rounds++
	return blobs[s.pace:], nil
}

// An erasure is finished only without blob files left. Later rounds continue with these, seldom if that makes
// no progress. Another deletion does not wait for that.
func TestAnErasureContinuesWithItsBlobFiles(t *testing.T) {
	db := &slowBlobs{}
	e, ids := &eraser{db: db, logger: zap.NewNop()}, registration.KeyspaceIDs{{First: 1, Last: 1}}
	finished, err := e.erase(t.Context(), ids)
	require.ErrorContains(t, err, "wait for their rewrite: 2")
	require.Empty(t, finished)
	for range stuckRounds {
		finished, _ = e.erase(t.Context(), ids)
		require.Empty(t, finished)
	}
	require.Equal(t, slowBlobs{erasures: 1, rounds: 2}, *db)

	db.pace, ids = 1, ids.With(registration.IDRun{First: 2, Last: 2})
	_, err = e.erase(t.Context(), ids)
	require.ErrorContains(t, err, "wait for their rewrite: 1")
	finished, err = e.erase(t.Context(), ids)
	require.NoError(t, err)
	require.Equal(t, ids, finished)
	finished, err = e.erase(t.Context(), nil)
	require.NoError(t, err)
	require.Empty(t, finished)
	require.Equal(t, slowBlobs{pace: 1, erasures: 2, rounds: 4}, *db)
}
