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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// This file reads the present values of transactions' keys for Follow. It resolves no locks, which would
// need the right to write. It waits instead: a stale read ignores locks once its timestamp is closed, and
// stores end the transactions of dead clients themselves.

const (
	// A page has between one and mostRows rows. The number follows their size, so that it has about pageBytes.
	firstRows, mostRows = 16, 4096
	pageBytes           = 1 << 20
	// scanTimeout limits the request for a page.
	scanTimeout = 20 * time.Second
)

// scan reads a snapshot page by page.
type scan struct {
	*Watcher
	at uint64
	// next and end are the keys that remain, with the prefix of their keyspace. done is set if there are none.
	next, end []byte
	done      bool
	rows      uint32
}

// present calls apply with a Reset, and with the values at a timestamp.
func (w *Watcher) present(ctx context.Context, at uint64, apply func(Batch) error) error {
	w.mu.Lock()
	space, empty := w.space, w.empty
	w.mu.Unlock()
	s := &scan{Watcher: w, at: at, rows: firstRows}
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
	for !s.done {
		changes, err := s.nextPage(ctx, len(space.prefix))
		if empty && stderrors.As(err, new(*RefusedError)) { // the cluster has begun to hold raw keys
			return errGap
		}
		if len(changes) > 0 {
			err = apply(Batch{Changes: changes})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// nextPage repeats page until the scan has advanced, or cannot succeed.
func (s *scan) nextPage(ctx context.Context, prefix int) (changes []Change, err error) {
	var stored []byte
	if len(s.next) > 0 {
		stored = memcomparable.Encode(nil, s.next)
	}
	failures := 0
	err = s.cluster.OnRegion(ctx, stored, func(r client.Region) (err error) {
		changes, err = s.page(ctx, r, prefix)
		if len(changes) > 0 { // the next page begins with the key that has failed
			return nil
		}
		return err
	}, func(err error) error {
		if stderrors.As(err, new(*RefusedError)) || stderrors.As(err, new(*TooOldError)) {
			return err
		}
		failures++
		if failures == warnAfter {
			s.options.Warn(fmt.Sprintf("no values from %q on: %v", userdata.Key(s.next[prefix:]), err))
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.err
	})
	return changes, err
}

// checkSpace returns an error if the watcher follows the transactions of keyspaces without naming one. A scan
// would omit their keys.
func (s *scan) checkSpace(ctx context.Context) error {
	if s.options.Keyspace != "" || !s.options.AllKeyspaces || !keyspace.Overlaps(s.next, s.end) {
		return nil
	}
	_, err := s.pd.KeyspaceID(ctx, "DEFAULT")
	var none *pdgrpc.Error
	if err == nil {
		return &RefusedError{"the cluster has keyspaces: Options.Keyspace must name the one whose values are read"}
	} else if stderrors.As(err, &none) {
		return nil
	}
	return err
}

// page returns the next values. With an error, they are those before it. prefix is the length of the
// keyspace's prefix.
func (s *scan) page(ctx context.Context, r client.Region, prefix int) (changes []Change, err error) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	resp, regionEnd, err := s.ask(ctx, r)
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
		if key := pair.Key[prefix:]; !s.options.hides(key) {
			changes = append(changes, Change{Key: key, Value: pair.Value})
		}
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
func (s *scan) ask(ctx context.Context, at client.Region) (resp *kvrpcpb.ScanResponse, regionEnd []byte, err error) {
	r, leader := at.Meta, at.Leader
	if len(r.EndKey) > 0 {
		if regionEnd, _, err = memcomparable.Decode(nil, r.EndKey); err != nil {
			return nil, nil, err
		}
	}
	conn, err := s.cluster.Store(ctx, leader.StoreId)
	if err != nil {
		return nil, nil, err
	}
	to := &kvrpcpb.Context{
		ClusterId: s.pd.ClusterID(), RegionId: r.Id, RegionEpoch: r.RegionEpoch, Peer: leader, StaleRead: true,
	}
	if id, ok := keyspace.IDOf(s.next); ok && s.options.Keyspace != "" {
		to.ApiVersion, to.KeyspaceId = keyspace.V2, id
	}
	resp, err = tikvpb.NewTikvClient(conn).KvScan(ctx,
		&kvrpcpb.ScanRequest{Context: to, StartKey: s.next, EndKey: s.end, Limit: s.rows, Version: s.at})
	switch {
	case status.Code(err) == codes.PermissionDenied:
		err = &RefusedError{status.Convert(err).Message()}
	case err != nil:
	case resp.RegionError != nil:
		err = &client.StoreError{Store: leader.StoreId, Text: resp.RegionError.Message, Region: resp.RegionError}
	case resp.Error != nil:
		resp.Pairs = []*kvrpcpb.KvPair{{Error: resp.Error}}
	}
	return resp, regionEnd, err
}

// refused returns the error for a page that a store has refused. The page may only have been too large.
func (s *scan) refused(ctx context.Context, reason string) error {
	h, err := s.pd.History(ctx, "")
	switch {
	case err != nil:
		return err
	case h.SafePoint > s.at:
		return &TooOldError{From: s.at, SafePoint: h.SafePoint}
	case s.rows > 1:
		s.rows = 1
		return errors.New(reason)
	}
	return &RefusedError{reason}
}
