package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/registration"
)

// A batch of ordinary writes ends at either limit. Several batches are written at the same time.
const (
	batchRows  = 1024
	batchBytes = 1 << 20
	batches    = 8
)

// batch has copies of rows.
type batch struct {
	keys, values [][]byte // a nil value deletes the key
	ttls         []uint64
	bytes        int
}

func (b *batch) add(r Row) {
	value := []byte(nil)
	if !r.Delete {
		value = append([]byte{}, r.Value...)
	}
	b.keys, b.values, b.ttls = append(b.keys, bytes.Clone(r.Key)), append(b.values, value), append(b.ttls, r.TTL)
	b.bytes += len(r.Key) + len(value)
}

// inHalves writes the batch, in parts if the stores refuse its size.
func (b *batch) inHalves(write func(*batch) error) error {
	return kvclient.InHalves(0, len(b.keys), func(from, to int) error {
		part := &batch{keys: b.keys[from:to], values: b.values[from:to]}
		if b.ttls != nil {
			part.ttls = b.ttls[from:to]
		}
		for i, key := range part.keys {
			part.bytes += len(key) + len(part.values[i])
		}
		return write(part)
	})
}

// ByPuts loads rows by ordinary writes, which every cluster accepts. It opens a client for each part.
func (c *Cluster) ByPuts() Load {
	return func(ctx context.Context, p Part) error {
		if p.Data == registration.TxnData {
			client, err := c.openKeys(ctx, p.Keyspace)
			if err != nil {
				return err
			}
			defer client.Close(ctx)
			return inBatches(ctx, p, func(ctx context.Context, b *batch) error { return commit(ctx, client, b) })
		}
		client, err := kvclient.Open(ctx, c.conn, kvclient.Options{Keyspace: p.Keyspace, Raw: true})
		if err != nil {
			return err
		}
		defer client.Close(ctx)
		keys := client.Keys().InFamily(p.CF.String())
		return inBatches(ctx, p, func(ctx context.Context, b *batch) error { return putRaw(ctx, keys, b) })
	}
}

// putRaw writes a batch of raw keys. It repeats the batch after a lost answer, so that a store can restart.
// That does no harm: raw keys have no log of changes, so a restore writes only one value to each.
func putRaw(ctx context.Context, keys *keyclient.Client, b *batch) error {
	ctx, cancel := context.WithTimeout(ctx, b.timeout())
	defer cancel()
	rows := make([]keyclient.RawPut, len(b.keys))
	for i, key := range b.keys {
		rows[i] = keyclient.RawPut{Key: key, Value: b.values[i], TTL: b.ttls[i]}
	}
	for {
		err := keys.RawPutAll(ctx, rows)
		if errcode.Of(err) == errcode.Undetermined { // the restore's own error says that it is loaded in part
			err = errors.Unwrap(err)
		}
		if !errors.Is(err, keyclient.ErrAnswerLost) || !wait.Sleep(ctx, firstPause) {
			return err
		}
	}
}

// inBatches divides rows into batches.
func inBatches(ctx context.Context, p Part, write func(context.Context, *batch) error) error {
	var progress sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(batches)
	for ended := false; !ended && ctx.Err() == nil; {
		b := new(batch)
		for !ended && len(b.keys) < batchRows && b.bytes < batchBytes {
			row, err := p.Source()
			if ended = err == io.EOF; ended {
				break
			}
			if err != nil {
				_ = group.Wait() // the error of reading is the cause
				return err
			}
			b.add(row)
		}
		if len(b.keys) == 0 {
			break
		}
		group.Go(func() error {
			if err := b.inHalves(func(part *batch) error { return write(ctx, part) }); err != nil {
				return err
			}
			progress.Lock()
			defer progress.Unlock()
			p.Progress(uint64(len(b.keys)), uint64(b.bytes))
			return nil
		})
	}
	return group.Wait()
}

// commitAgain writes a batch, also after errors for some time: writing it twice does no harm.
func commitAgain(ctx context.Context, client *kvclient.Client, b *batch) error {
	begun := time.Now()
	for {
		err := commit(ctx, client, b)
		if err == nil || ctx.Err() != nil || kvclient.ExceedsLimit(err) || time.Since(begun) > retryTimeout {
			return err
		}
		if !wait.Sleep(ctx, longestPause) {
			return ctx.Err()
		}
	}
}

// commit writes a batch in a transaction, as soon as the rates of its keyspace allow that.
func commit(ctx context.Context, client *kvclient.Client, b *batch) error {
	return kvclient.AtRate(ctx, func(ctx context.Context) error { return replace(ctx, client, b) })
}

// slowBytesPerSecond is one batch's share of a slow link. It extends the time limit of a large batch.
const slowBytesPerSecond = 16 << 10

// timeout returns the time limit for writing the batch.
func (b *batch) timeout() time.Duration {
	return retryTimeout + time.Duration(b.bytes/slowBytesPerSecond)*time.Second
}

// replace commits a batch, and begins again after a rollback and while the disks are full. The commit fails
// if a key has changed since it began, so a delayed one cannot overwrite the next round's change.
func replace(ctx context.Context, client *kvclient.Client, b *batch) error {
	ctx, cancel := context.WithTimeout(ctx, b.timeout())
	defer cancel()
	for repeated := false; ; repeated = true {
		txn := client.Keys().BeginWith(keyclient.Terms{})
		for i, key := range b.keys {
			txn.Replace(key, b.values[i])
		}
		_, err := txn.Commit(ctx, repeated)
		again := errcode.RolledBack(err) || errors.Is(err, keyclient.ErrDisksFull)
		if !again || !wait.Sleep(ctx, firstPause) {
			return err
		}
	}
}
