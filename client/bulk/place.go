package bulk

import (
	"bytes"
	"context"
	"crypto/rand"
	stderrors "errors"
	"io"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// write writes the rows of a part region by region, until each region has them or the load fails. before is
// the number of rows before the part.
func (l *load) write(ctx context.Context, rows []message, before int64) {
	for len(rows) > 0 {
		var inside, others []message
		first := rows[0].firstKey()
		err := l.cluster.OnRegion(ctx, l.boundary(first), func(at client.Region) error {
			end := at.Meta.EndKey
			inside, others = divide(rows, func(key []byte) bool {
				return len(end) > 0 && bytes.Compare(l.boundary(key), end) >= 0
			})
			return l.fill(ctx, at, inside)
		}, l.giveUp(first))
		if err != nil {
			l.failed(first, before, err)
			return
		}
		rows, before = others, before+l.visible(inside)
	}
}

// giveUp returns the function that judges the failures of the rows from a key on.
func (l *load) giveUp(key []byte) func(error) error {
	var refused *client.StoreError // the last one
	since, failures := time.Now(), 0
	return func(err error) error {
		if !passes(err) {
			return err
		}
		err = withRefusal(err, &refused)
		if timeout := l.timeoutAfter(err); time.Since(since) > timeout {
			return errors.Annotatef(err, "for %s the rows from key %X on could not be written", timeout, l.user(key))
		}
		failures++
		if failures == tellAfter {
			l.waiting(err)
		}
		return nil
	}
}

// tellAfter is the number of failures in a row that is reported. Splits and elections end earlier.
const tellAfter = 8

// timeoutAfter returns how long rows may fail whose last attempt has ended with err.
func (l *Loader) timeoutAfter(err error) time.Duration {
	var answer *client.StoreError
	if l.opts.FullDiskTimeout > 0 && stderrors.As(err, &answer) && answer.Region.GetDiskFull() != nil {
		return l.opts.FullDiskTimeout
	}
	return l.opts.RetryTimeout
}

func (l *Loader) waiting(reason error) {
	if l.opts.Waiting != nil {
		l.progress.Lock()
		defer l.progress.Unlock()
		l.opts.Waiting(reason)
	}
}

// withRefusal adds a store's last refusal to an error that is not a refusal itself. If a store no longer
// answers, its earlier refusal may show the reason.
func withRefusal(err error, last **client.StoreError) error {
	if stderrors.As(err, last) || *last == nil {
		return err
	}
	return errors.Annotatef(err, "%v; now", *last)
}

// passes reports whether a later attempt with the same rows may succeed.
func passes(err error) bool {
	var answer *client.StoreError
	if stderrors.As(err, &answer) {
		return answer.Region != nil && answer.Region.RaftEntryTooLarge == nil
	}
	switch status.Code(errors.Cause(err)) {
	case codes.Unimplemented, codes.InvalidArgument, codes.Unauthenticated, codes.PermissionDenied:
		return false
	}
	return true // a store or a scheduler that does not answer
}

// fill writes rows to all peers of their region, and makes them visible.
func (l *load) fill(ctx context.Context, at client.Region, rows []message) error {
	ctx, cancel := context.WithTimeout(ctx, l.opts.RetryTimeout)
	defer cancel()
	id := make([]byte, 16)
	_, _ = rand.Read(id) // never fails
	tables, err := l.send(ctx, at, id, rows)
	if err != nil {
		return err
	}
	conn, err := l.cluster.Store(ctx, at.Leader.StoreId)
	if err != nil {
		return err
	}
	resp, err := import_sstpb.NewImportSSTClient(conn).MultiIngest(ctx, &import_sstpb.MultiIngestRequest{
		Context: l.context(at, at.Leader), Ssts: tables,
	})
	if err == nil && resp.Error != nil {
		err = &client.StoreError{Store: at.Leader.StoreId, Text: resp.Error.Message, Region: resp.Error}
	}
	return errors.Annotate(err, "bulk load")
}

func (l *Loader) context(at client.Region, to *metapb.Peer) *kvrpcpb.Context {
	c := &kvrpcpb.Context{ClusterId: l.cluster.ID(), RegionId: at.Meta.Id, RegionEpoch: at.Meta.RegionEpoch, Peer: to}
	c.RequestSource = l.opts.Source
	if len(l.prefix) > 0 {
		c.ApiVersion, c.KeyspaceId = keyspace.V2, l.keyspace
	}
	return c
}

// send sends the rows to all peers at the same time, and returns the descriptions of their tables, which are
// equal.
func (l *load) send(ctx context.Context, at client.Region, id []byte, rows []message) (
	tables []*import_sstpb.SSTMeta, err error,
) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the streams that are left after an error
	var streams []*stream
	for _, peer := range at.Meta.Peers {
		s, err := l.open(ctx, at, peer, id)
		if err != nil {
			return nil, err
		}
		streams = append(streams, s)
	}
	for _, m := range rows {
		msg := l.request(m)
		for _, s := range streams {
			if err := s.send(msg); err != nil {
				return nil, err
			}
		}
	}
	for i, s := range streams {
		made, err := s.end()
		if err != nil {
			return nil, err
		}
		if i > 0 && !equalTables(made, tables) {
			return nil, errors.Errorf("stores %d and %d have made different tables of the same rows", streams[0].store, s.store)
		}
		tables = made
	}
	return tables, nil
}

func equalTables(a, b []*import_sstpb.SSTMeta) bool {
	equal := len(a) == len(b)
	for i := 0; equal && i < len(a); i++ {
		equal = a[i].Crc32 == b[i].Crc32 && a[i].TotalKvs == b[i].TotalKvs
	}
	return equal
}

// stream carries the rows for one peer.
type stream struct {
	grpc.ClientStream
	store uint64
	txn   bool
}

func (l *load) open(ctx context.Context, at client.Region, peer *metapb.Peer, id []byte) (*stream, error) {
	conn, err := l.cluster.Store(ctx, peer.StoreId)
	if err != nil {
		return nil, err
	}
	meta := &import_sstpb.SSTMeta{
		Uuid: id, RegionId: at.Meta.Id, RegionEpoch: at.Meta.RegionEpoch,
		Range: &import_sstpb.Range{Start: at.Meta.StartKey, End: at.Meta.EndKey},
	}
	s := &stream{store: peer.StoreId, txn: l.opts.Txn}
	client := import_sstpb.NewImportSSTClient(conn)
	if l.opts.Txn {
		s.ClientStream, err = client.Write(ctx)
	} else {
		s.ClientStream, err = client.RawWrite(ctx)
	}
	if err != nil {
		return nil, errors.Annotatef(err, "store %d", peer.StoreId)
	}
	if l.opts.Txn {
		return s, s.send(&import_sstpb.WriteRequest{
			Context: l.context(at, peer), Chunk: &import_sstpb.WriteRequest_Meta{Meta: meta},
		})
	}
	return s, s.send(&import_sstpb.RawWriteRequest{
		Context: l.context(at, peer), Chunk: &import_sstpb.RawWriteRequest_Meta{Meta: meta},
	})
}

// send returns the store's answer if the store has ended the stream.
func (s *stream) send(msg any) error {
	err := s.SendMsg(msg)
	if !stderrors.Is(err, io.EOF) {
		return errors.Annotatef(err, "store %d", s.store)
	}
	if _, err := s.answer(); err != nil {
		return err
	}
	return errors.Errorf("store %d ends a bulk load early", s.store)
}

func (s *stream) end() ([]*import_sstpb.SSTMeta, error) {
	if err := s.CloseSend(); err != nil {
		return nil, errors.Annotatef(err, "store %d", s.store)
	}
	return s.answer()
}

func (s *stream) answer() ([]*import_sstpb.SSTMeta, error) {
	var resp interface {
		GetError() *import_sstpb.Error
		GetMetas() []*import_sstpb.SSTMeta
	} = new(import_sstpb.RawWriteResponse)
	if s.txn {
		resp = new(import_sstpb.WriteResponse)
	}
	if err := s.RecvMsg(resp); err != nil {
		return nil, errors.Annotatef(err, "store %d", s.store)
	}
	if e := resp.GetError(); e != nil {
		return nil, &client.StoreError{Store: s.store, Text: e.Message, Region: e.StoreError}
	}
	return resp.GetMetas(), nil
}

// split creates a region that begins at a key. Without it, the parts on both sides of the key would be
// written one after the other. If it fails, the load is only slower.
func (l *load) split(ctx context.Context, key []byte) {
	ctx, cancel := context.WithTimeout(ctx, splitTimeout)
	defer cancel()
	attempts := 0
	_ = l.cluster.OnRegion(ctx, l.boundary(key), func(at client.Region) error {
		attempts++
		conn, err := l.cluster.Store(ctx, at.Leader.StoreId)
		if err != nil || bytes.Equal(at.Meta.StartKey, l.boundary(key)) {
			return err
		}
		resp, err := tikvpb.NewTikvClient(conn).SplitRegion(ctx, &kvrpcpb.SplitRegionRequest{
			Context: l.context(at, at.Leader), SplitKeys: [][]byte{key}, IsRawKv: !l.opts.Txn,
		})
		if err != nil || resp.RegionError == nil {
			return err
		}
		return &client.StoreError{Store: at.Leader.StoreId, Text: resp.RegionError.Message, Region: resp.RegionError}
	}, func(err error) error {
		if attempts < 5 && stderrors.As(err, new(*client.StoreError)) {
			return nil
		}
		return err
	})
}

const splitTimeout = 10 * time.Second
