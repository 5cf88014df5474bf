package kvclient

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// commit writes rows in one transaction, unless one of them or of the keys in reads has changed after start.
// A row without a value deletes its key. repeated is keyclient.Commit.Repeated.
func (c *Client) commit(ctx context.Context, start uint64, writes []Row, reads [][]byte, repeated bool,
) (commitTS uint64, err error) {
	if ctx.Err() != nil {
		return 0, Errorf(Unavailable, "the time limit was over before the commit, and nothing was written: try again")
	}
	txn := keyclient.Commit{Start: start, ReadAt: start, Age: c.age(start), Repeated: repeated}
	for _, row := range writes {
		txn.Writes = append(txn.Writes, writeOf(row.Key, row.Value))
	}
	slices.SortFunc(txn.Writes, func(a, b keyclient.Write) int { return bytes.Compare(a.Key, b.Key) })
	for _, key := range reads {
		_, written := slices.BinarySearchFunc(txn.Writes, key, func(w keyclient.Write, key []byte) int {
			return bytes.Compare(w.Key, key)
		})
		if !written {
			txn.Keys = append(txn.Keys, bytes.Clone(key))
		}
	}
	commitTS, err = c.keys.Commit(ctx, txn)
	return commitTS, writeError(err)
}

// writeOf returns a write that conflicts with each change of its key since the snapshot.
func writeOf(key, value []byte) keyclient.Write {
	w := keyclient.Write{Key: bytes.Clone(key), Value: value, Read: true}
	if value == nil {
		w.Op = atomicpb.Delete
	}
	return w
}

// writeError is Classify for the error of a write.
func writeError(err error) error {
	switch {
	case errcode.Of(err) == errcode.Conflict:
		return errContention
	case errcode.RolledBack(err):
		return errRolledBack
	}
	return Classify(err)
}

// writeRaw writes rows of different raw keys, each by itself. A row without a value deletes its key. If the
// request has read, it has only one key, and that is written only if it still has its row in before.
func (c *Client) writeRaw(ctx context.Context, writes, before []Row, ttl uint64) error {
	var expected *keyclient.Row
	if len(before) > 0 {
		expected = &keyclient.Row{Value: before[0].Value}
	}
	var partial atomic.Bool
	err := each(len(writes), func(i int) error {
		err := c.keys.RawWrite(ctx, keyclient.Row{Key: writes[i].Key, Value: writes[i].Value}, expected, ttl)
		if err == nil || errcode.Of(err) == errcode.Undetermined {
			partial.Store(true)
		}
		return err
	})
	if err != nil && partial.Load() && errcode.Of(err) != errcode.Undetermined {
		return Errorf(Undetermined, "only some of the keys were written: %v", err)
	}
	return writeError(err)
}
