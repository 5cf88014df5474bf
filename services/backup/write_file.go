package backup

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/pingcap/errors"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/proto/backup"
)

// part writes the file with a part of a region.
func (w *writing) part(ctx context.Context, at *replica) (err error) {
	w.mu.Lock()
	w.numbered++
	file := File{
		Name: fmt.Sprintf("%06d-%s.snap", w.numbered, w.run.name), Region: at.region, Start: at.request.StartKey,
		End: at.request.EndKey,
	}
	w.mu.Unlock()
	areas := w.manifest.areas()
	file.rows = areas[slices.IndexFunc(areas, func(a area) bool { return a.has(&file) })].space
	file.Size, err = w.place.Write(ctx, file.Name, func(out io.Writer) error {
		err := w.receive(ctx, at, &file, out)
		if err == nil && w.place.Remote() {
			at.leave() // the end of an upload takes several round trips, in which the store would be idle
		}
		return err
	})
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.manifest.add(file)
	w.Progress(file.Lasting.Rows+file.Expiring.Rows, file.Lasting.Bytes+file.Expiring.Bytes)
	return nil
}

// receive writes the rows that a replica sends as they arrive, and verifies them.
func (w *writing) receive(ctx context.Context, at *replica, file *File, out io.Writer) (err error) {
	m := w.manifest
	at.selects(m.Data, m.Since, m.Timestamp)
	at.request.RateLimit = uint64(max(w.Rate, 0))
	var came backup.Summary
	check := snapfile.NewChecker(file.Name, at.region, func(cf engine.CF, key, value []byte) error {
		value, expiry, deleted, err := m.split(file.rows, value)
		if !deleted {
			came.AddRow(byte(cf), key, value, expiry)
		}
		file.OtherFamilies = file.OtherFamilies || cf != engine.Default
		return err
	})
	limit := w.limit(at.store)
	file.Summary, err = backup.Read(ctx, at, &at.request, func(stream grpc.ClientStream) error {
		return transport.ReceiveFile(stream, func(piece []byte) error {
			if err := throttle(ctx, limit, len(piece)); err != nil {
				return err
			}
			if _, err := check.Write(piece); err != nil {
				return err
			}
			_, err := out.Write(piece)
			return err
		})
	})
	if err != nil {
		return err
	}
	if _, err := check.Finish(); err != nil {
		return err
	}
	if sent := file.Summary; came.Lasting != sent.Lasting || came.Expiring != sent.Expiring {
		return errors.Errorf("the store has read %s, and %s came", sent.Lasting, came.Lasting)
	}
	return nil
}

// limit returns a store's limiter, or nil.
func (w *writing) limit(store uint64) *rate.Limiter {
	if w.Rate <= 0 {
		return nil
	}
	l, _ := w.limits.LoadOrStore(store, rate.NewLimiter(rate.Limit(w.Rate), max(w.Rate/10, 1)))
	return l.(*rate.Limiter)
}

// throttle returns when n more bytes may be received. The stream's flow control then slows the store down
// too.
func throttle(ctx context.Context, l *rate.Limiter, n int) error {
	for l != nil && n > 0 {
		part := min(n, l.Burst())
		if err := l.WaitN(ctx, part); err != nil {
			return err
		}
		n -= part
	}
	return nil
}
