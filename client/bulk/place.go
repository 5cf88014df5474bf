package bulk

import (
	"bytes"
	"context"
	"crypto/rand"
	stderrors "errors"
	"fmt"
	"io"
	"sort"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// place is a region with the peer that should lead it.
type place struct {
	region *metapb.Region
	leader *metapb.Peer
}

// write writes rows region by region, until each region has them. After an error it returns the rows that may
// not be visible.
func (l *load) write(ctx context.Context, rows []Row) ([]Row, error) {
	var known place         // from the last error
	var refused *storeError // the last one
	delay, since, told := minDelay, time.Now(), false
	for len(rows) > 0 {
		at, err := l.locate(ctx, rows[0].Key, known)
		n := 0
		if err == nil {
			n = l.inside(at.region, rows)
			err = l.fill(ctx, at, rows[:n])
		}
		if err == nil {
			l.visible(rows[:n])
			rows, known, delay, since, refused, told = rows[n:], place{}, minDelay, time.Now(), nil, false
			continue
		}
		if ctx.Err() != nil {
			return rows, context.Cause(ctx)
		}
		if !passes(err) {
			return rows, err
		}
		err = withRefusal(err, &refused)
		if patience := l.patienceWith(err); time.Since(since) > patience {
			return rows, errors.Annotatef(err, "for %s the rows from key %X on could not be written", patience,
				l.user(rows[0].Key))
		}
		if !told && delay >= tellDelay {
			told = true
			l.waiting(err)
		}
		known = l.learn(at, rows[0].Key, err)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
		delay = min(2*delay, maxDelay)
	}
	return nil, nil
}

const minDelay, maxDelay = 5 * time.Millisecond, 2 * time.Second

// tellDelay is the delay between two attempts from which a failure is reported. Splits and elections end
// earlier.
const tellDelay = time.Second

// patienceWith returns how long rows may fail whose last attempt has ended with err.
func (l *Loader) patienceWith(err error) time.Duration {
	var answer *storeError
	if l.opts.FullPatience > 0 && stderrors.As(err, &answer) && answer.region.GetDiskFull() != nil {
		return l.opts.FullPatience
	}
	return l.opts.Patience
}

func (l *Loader) waiting(reason error) {
	if l.opts.Waiting != nil {
		l.progress.Lock()
		defer l.progress.Unlock()
		l.opts.Waiting(reason)
	}
}

// storeError is a store's answer.
type storeError struct {
	store  uint64
	text   string
	region *errorpb.Error // set if the request may succeed later, or elsewhere
}

func (e *storeError) Error() string { return fmt.Sprintf("store %d: %s", e.store, e.text) }

// withRefusal adds a store's last refusal to an error that is not a refusal itself. If a store no longer
// answers, its earlier refusal may show the reason.
func withRefusal(err error, last **storeError) error {
	if stderrors.As(err, last) || *last == nil {
		return err
	}
	return errors.Annotatef(err, "%v; now", *last)
}

// passes reports whether a later attempt with the same rows may succeed.
func passes(err error) bool {
	var answer *storeError
	if stderrors.As(err, &answer) {
		return answer.region != nil && answer.region.RaftEntryTooLarge == nil
	}
	switch status.Code(errors.Cause(err)) {
	case codes.Unimplemented, codes.InvalidArgument, codes.Unauthenticated, codes.PermissionDenied:
		return false
	}
	return true // a store or a scheduler that does not answer
}

// learn returns the place for the next attempt, if the error names it. The scheduler may not know this place
// yet.
func (l *load) learn(at place, key []byte, err error) (next place) {
	var answer *storeError
	if !stderrors.As(err, &answer) {
		return place{}
	}
	if leader := answer.region.GetNotLeader().GetLeader(); leader != nil {
		return place{at.region, leader}
	}
	for _, r := range answer.region.GetEpochNotMatch().GetCurrentRegions() {
		if region.Contains(r, l.boundary(key)) && !region.IsEpochStale(r.RegionEpoch, at.region.RegionEpoch) {
			return place{r, region.FindPeerOn(r, at.leader.GetStoreId())}
		}
	}
	return place{}
}

// locate finds a key's region. known is preferred to an older answer of the scheduler.
func (l *load) locate(ctx context.Context, key []byte, known place) (place, error) {
	if known.region != nil && known.leader != nil {
		return known, nil
	}
	r, err := l.pd.GetRegion(ctx, l.boundary(key))
	if err != nil {
		return place{}, errors.Annotate(err, "the scheduler")
	}
	if r == nil || r.Meta == nil || len(r.Meta.Peers) == 0 {
		return place{}, errors.Errorf("the scheduler knows no region for key %X yet", l.user(key))
	}
	if r.Leader.GetId() == 0 {
		r.Leader = r.Meta.Peers[0]
	}
	return place{r.Meta, r.Leader}, nil
}

// inside returns the number of leading rows that lie in the region.
func (l *load) inside(r *metapb.Region, rows []Row) int {
	if len(r.EndKey) == 0 {
		return len(rows)
	}
	return sort.Search(len(rows), func(i int) bool { return bytes.Compare(l.boundary(rows[i].Key), r.EndKey) >= 0 })
}

// fill writes rows to all peers of their region, and makes them visible.
func (l *load) fill(ctx context.Context, at place, rows []Row) error {
	ctx, cancel := context.WithTimeout(ctx, l.opts.Patience)
	defer cancel()
	id := make([]byte, 16)
	_, _ = rand.Read(id) // never fails
	tables, err := l.send(ctx, at, id, rows)
	if err != nil {
		return err
	}
	conn, err := l.store(ctx, at.leader)
	if err != nil {
		return err
	}
	resp, err := import_sstpb.NewImportSSTClient(conn).MultiIngest(ctx, &import_sstpb.MultiIngestRequest{
		Context: l.context(at, at.leader), Ssts: tables,
	})
	if err == nil && resp.Error != nil {
		err = &storeError{at.leader.StoreId, resp.Error.Message, resp.Error}
	}
	return errors.Annotate(err, "bulk load")
}

func (l *Loader) context(at place, to *metapb.Peer) *kvrpcpb.Context {
	c := &kvrpcpb.Context{RegionId: at.region.Id, RegionEpoch: at.region.RegionEpoch, Peer: to}
	if len(l.prefix) > 0 {
		c.ApiVersion, c.KeyspaceId = keyspace.V2, l.keyspace
	}
	return c
}

// send sends the rows to all peers at the same time, and returns the descriptions of their tables, which are
// equal.
func (l *load) send(ctx context.Context, at place, id []byte, rows []Row) (tables []*import_sstpb.SSTMeta, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the streams that are left after an error
	var streams []*stream
	for _, peer := range at.region.Peers {
		s, err := l.open(ctx, at, peer, id)
		if err != nil {
			return nil, err
		}
		streams = append(streams, s)
	}
	for rest := rows; len(rest) > 0; {
		var msg encoded
		msg, rest = l.message(rest)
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

func (l *load) open(ctx context.Context, at place, peer *metapb.Peer, id []byte) (*stream, error) {
	conn, err := l.store(ctx, peer)
	if err != nil {
		return nil, err
	}
	meta := &import_sstpb.SSTMeta{
		Uuid: id, RegionId: at.region.Id, RegionEpoch: at.region.RegionEpoch,
		Range: &import_sstpb.Range{Start: at.region.StartKey, End: at.region.EndKey},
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
		return nil, &storeError{s.store, e.Message, e.StoreError}
	}
	return resp.GetMetas(), nil
}

// split creates a region that begins at a key. Without it, the parts on both sides of the key would be
// written one after the other. If it fails, the load is only slower.
func (l *load) split(ctx context.Context, key []byte) {
	ctx, cancel := context.WithTimeout(ctx, splitPatience)
	defer cancel()
	var known place
	for range 5 {
		at, err := l.locate(ctx, key, known)
		if err != nil || bytes.Equal(at.region.StartKey, l.boundary(key)) {
			return
		}
		conn, err := l.store(ctx, at.leader)
		if err != nil {
			return
		}
		resp, err := tikvpb.NewTikvClient(conn).SplitRegion(ctx, &kvrpcpb.SplitRegionRequest{
			Context: l.context(at, at.leader), SplitKeys: [][]byte{key}, IsRawKv: !l.opts.Txn,
		})
		if err != nil || resp.RegionError == nil {
			return
		}
		known = l.learn(at, key, &storeError{at.leader.StoreId, resp.RegionError.Message, resp.RegionError})
		time.Sleep(minDelay)
	}
}

const splitPatience = 10 * time.Second
