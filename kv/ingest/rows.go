// Package ingest (internal) converts rows that a client loads in bulk to their stored form. All replicas
// ingest the same table, so nothing here may depend on a store or its clock.
package ingest

import (
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/rawkv"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Row is a row as a client sends it.
type Row struct {
	Key, Value []byte
	Delete     bool
}

// Rows converts rows one by one. Its results share buffers, and are valid until the next call.
type Rows struct {
	rawkv.Rules
	key, value []byte
}

// Raw adds a raw row. With a ttl, ts is a timestamp of the scheduler, and the ttl starts at that time.
func (b *Rows) Raw(to storage.TableWriter, cf engine.CF, row Row, ttl, ts uint64) error {
	m := storage.Modify{Op: storage.Put, CF: cf, Key: row.Key, Value: row.Value}
	switch {
	case row.Delete:
		m.Op, m.Value = storage.Delete, nil
	case b.Layout != keyspace.V1:
		b.value = keyspace.AppendValue(b.value[:0], b.Layout, row.Value, keys.Expiry(keys.Physical(ts)/1000, ttl))
		m.Value = b.value
	}
	if b.Layout == keyspace.V2 {
		b.key = keys.EncodeBytes(b.key[:0], row.Key)
		m.Key = b.key
	}
	return to.Add(m)
}

// CheckRawBatch returns an error if the rows have a ttl that cannot be applied.
func (b *Rows) CheckRawBatch(ttl, ts uint64) error {
	switch {
	case ttl == 0:
		return nil
	case b.Layout == keyspace.V1:
		return rawkv.ErrNoTTL
	case ts == 0:
		return &request.InvalidError{Reason: "a ttl in a bulk load needs ts, a timestamp from which it counts: all replicas must agree when the row expires"}
	}
	return nil
}

// Version adds a version of a transaction's key, as if a transaction had committed it at ts.
func (b *Rows) Version(to storage.TableWriter, row Row, ts uint64) error {
	b.key = keys.AppendTimestamp(keys.EncodeBytes(b.key[:0], row.Key), ts)
	record := keys.Write{Kind: keys.KindPut, StartTS: ts}
	switch {
	case row.Delete:
		record.Kind = keys.KindDelete
	case len(row.Value) <= keys.MaxShortValue:
		if record.Value = row.Value; row.Value == nil {
			record.Value = []byte{}
		}
	default:
		if err := to.Add(storage.Modify{Op: storage.Put, CF: engine.Default, Key: b.key, Value: row.Value}); err != nil {
			return err
		}
	}
	b.value = record.AppendTo(b.value[:0])
	return to.Add(storage.Modify{Op: storage.Put, CF: engine.Write, Key: b.key, Value: b.value})
}

// CheckVersions returns an error for a commit timestamp that no transaction can have.
func (b *Rows) CheckVersions(ts uint64) error {
	if ts == 0 || ts == keys.MaxTimestamp {
		return &request.InvalidError{Reason: "a bulk load of transactions' keys needs commit_ts, a timestamp of the scheduler"}
	}
	return nil
}
