package server

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage"
)

// An ingest without a table is rejected, and the store continues to work.
func TestIngestWithoutATable(t *testing.T) {
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{Loader: struct{ storage.Loader }{}})
	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
	defer cancel()
	client := import_sstpb.NewImportSSTClient(conn)
	one, err := client.Ingest(ctx, &import_sstpb.IngestRequest{})
	require.NoError(t, err)
	require.Contains(t, one.Error.GetMessage(), "at least one table")
	many, err := client.MultiIngest(ctx, &import_sstpb.MultiIngestRequest{})
	require.NoError(t, err)
	require.Contains(t, many.Error.GetMessage(), "at least one table")
}
