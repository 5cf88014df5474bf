package watch

import (
	"bytes"
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/scheduler/client"
)

// This file reads the present values of transactions' keys for Follow. It resolves no locks, which would
// need the right to write. It waits instead: a stale read ignores locks once its timestamp is closed, and
// stores end the transactions of dead clients themselves.

const (
	// A page has between one and mostRows rows. The number follows their size, so that it has about pageBytes.
	firstRows, mostRows = 16, 4096
	pageBytes           = 1 << 20
	// scanRetry is the pause after a page that has failed, and scanTimeout limits one.
	scanRetry, scanTimeout = 200 * time.Millisecond, 20 * time.Second
)

// scan reads a snapshot page by page.
type scan struct {
	*Watcher
	at uint64
	// next and end are the keys that remain, with the prefix of their keyspace. done is set if there are none.
	next, end []byte
	done      bool
	rows      uint32
	// conn is the connection to the store of the last page.
	store uint64
	conn  *grpc.ClientConn
}

// present calls apply with a Reset, and with the values at a timestamp.
func (w *Watcher) present(ctx context.Context, at uint64, apply func(Batch) error) error {
	w.mu.Lock()
	space, empty := w.space, w.empty
	w.mu.Unlock()
	s := &scan{Watcher: w, at: at, rows: firstRows}
	defer s.disconnect()
	s.next, s.end = prefixRange(append(bytes.Clone(space.prefix), w.options.Prefix...))
	if !empty {
		if err := s.checkSpace(ctx); err != nil {
			return err
		}
	}
	start, end := prefixRange(w.options.Prefix)
	if err := apply(Batch{Reset: []Range{{start, end}}}); err != nil {
		return err
	}
	for failures := 0; !s.done; {
		changes, err := s.page(ctx, len(space.prefix))
		if len(changes) > 0 {
			if err := apply(Batch{Changes: changes}); err != nil {
				return err
			}
		}
		var refused *RefusedError
		var old *TooOldError
		switch {
		case err == nil:
			failures = 0
			continue
		case stderrors.As(err, &refused) && empty: // the cluster has begun to hold raw keys
			return errGap
		case stderrors.As(err, &refused), stderrors.As(err, &old):
			return err
		}
		if failures++; failures == warnAfter {
			w.options.Warn(fmt.Sprintf("no values of the keys from %q on: %v", s.next[len(space.prefix):], err))
		}
		if err := sleep(ctx, scanRetry); err != nil {
			return err
		}
	}
	return nil
}

// checkSpace returns an error if the watcher follows the transactions of keyspaces without naming one. A scan
// would omit their keys.
func (s *scan) checkSpace(ctx context.Context) error {
	if s.options.Keyspace != "" || !keyspace.Overlaps(s.next, s.end) {
		return nil
	}
	_, err := s.pd.KeyspaceID(ctx, "DEFAULT")
	var none *client.Error
	if err == nil {
		return &RefusedError{"the cluster has keyspaces: Options.Keyspace must name the one whose values are read"}
	} else if stderrors.As(err, &none) {
		return nil
	}
	return err
}

// page returns the next values. With an error, they are those before it. prefix is the length of the
// keyspace's prefix.
func (s *scan) page(ctx context.Context, prefix int) (changes []Change, err error) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	resp, regionEnd, err := s.ask(ctx)
	if err != nil {
		return nil, err
	}
	size := 0
	for _, pair := range resp.Pairs {
		if pair.Error.GetLocked() != nil {
			return changes, errors.Errorf("the transaction %d has locked a key", pair.Error.Locked.LockVersion)
		}
		if pair.Error != nil {
			return changes, s.refused(ctx, cmp.Or(pair.Error.Abort, pair.Error.String()))
		}
		changes = append(changes, Change{Key: pair.Key[prefix:], Value: pair.Value})
		s.next, size = append(bytes.Clone(pair.Key), 0), size+len(pair.Key)+len(pair.Value)
	}
	if len(resp.Pairs) < int(s.rows) {
		s.next = regionEnd
	} else {
		s.rows = uint32(max(1, min(mostRows, 2*int(s.rows), int(s.rows)*pageBytes/max(size, 1))))
	}
	s.done = len(s.next) == 0 || len(s.end) > 0 && bytes.Compare(s.next, s.end) >= 0
	return changes, nil
}

// ask requests the next page from the leader of its region. It also returns the key at which the region ends.
func (s *scan) ask(ctx context.Context) (resp *kvrpcpb.ScanResponse, regionEnd []byte, err error) {
	var stored []byte
	if len(s.next) > 0 {
		stored = memcomparable.Encode(nil, s.next)
	}
	r, leader, err := s.pd.GetRegion(ctx, stored)
	if err != nil || leader.GetStoreId() == 0 {
		return nil, nil, cmp.Or(err, errors.New("the scheduler knows no leader"))
	}
	if len(r.EndKey) > 0 {
		if regionEnd, _, err = memcomparable.Decode(nil, r.EndKey); err != nil {
			return nil, nil, err
		}
	}
	if err := s.connect(ctx, leader.StoreId); err != nil {
		return nil, nil, err
	}
	to := &kvrpcpb.Context{RegionId: r.Id, RegionEpoch: r.RegionEpoch, Peer: leader, StaleRead: true}
	if id, ok := keyspace.IDOf(s.next); ok && s.options.Keyspace != "" {
		to.ApiVersion, to.KeyspaceId = keyspace.V2, id
	}
	resp, err = tikvpb.NewTikvClient(s.conn).KvScan(ctx,
		&kvrpcpb.ScanRequest{Context: to, StartKey: s.next, EndKey: s.end, Limit: s.rows, Version: s.at})
	switch {
	case status.Code(err) == codes.PermissionDenied:
		err = &RefusedError{status.Convert(err).Message()}
	case err != nil:
		s.disconnect() // the store may have another address now
	case resp.RegionError != nil:
		err = errors.Errorf("region %d: %s", r.Id, resp.RegionError.Message)
	case resp.Error != nil:
		resp.Pairs = []*kvrpcpb.KvPair{{Error: resp.Error}}
	}
	return resp, regionEnd, err
}

// refused returns the error for a page that a store has refused. The page may only have been too large.
func (s *scan) refused(ctx context.Context, reason string) error {
	point, err := s.pd.TxnSafePoint(ctx)
	switch {
	case err != nil:
		return err
	case point > s.at:
		return &TooOldError{From: s.at, SafePoint: point}
	case s.rows > 1:
		s.rows = 1
		return errors.New(reason)
	}
	return &RefusedError{reason}
}

func (s *scan) connect(ctx context.Context, id uint64) error {
	if s.conn != nil && s.store == id {
		return nil
	}
	s.disconnect()
	store, err := s.pd.GetStore(ctx, id)
	if err == nil {
		s.store = id
		s.conn, err = s.dial(store.Address)
	}
	return err
}

func (s *scan) disconnect() {
	if s.conn != nil {
		_ = s.conn.Close() // no call is in progress
		s.conn = nil
	}
}
