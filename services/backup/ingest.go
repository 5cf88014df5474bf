package backup

import (
	"context"

	"github.com/shoal-kv/shoal/client/bulk"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/registration"
)

// ByIngest loads rows as tables, which stores ingest without a log entry for each row. It passes rows of all
// column families except the default one to ByPuts.
func (c *Cluster) ByIngest() Load {
	return func(ctx context.Context, p Part) error {
		if p.CF != engine.Default {
			return c.ByPuts()(ctx, p)
		}
		loader, err := bulk.Open(ctx, c.conn, bulk.Options{
			Txn: p.Data == registration.TxnData, Keyspace: p.Keyspace, Source: keyclient.Source(ctx),
			Progress: func(rows int, bytes int64) { p.Progress(uint64(rows), uint64(bytes)) },
		})
		if err != nil {
			return err
		}
		_, err = loader.Load(ctx, func() (bulk.Row, error) {
			row, err := p.Source()
			return bulk.Row{Key: row.Key, Value: row.Value, Delete: row.Delete, TTL: row.TTL}, err
		})
		return err
	}
}
