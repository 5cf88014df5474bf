// Package cdc (internal) serves change feeds, in the protocol of TiKV's CDC. TiKV sends the value of a change
// with the prewrite, and later only the commit. This service sends complete rows (COMMITTED), which clients
// also get from TiKV, for transactions with one phase and for existing rows. So nothing of a transaction is
// sent before it is committed.
//
// Package feed decides what is sent. Feeds is its shell, and Service admits the feeds of clients' streams.
package cdc

import (
	"bytes"
	"context"
	stderrors "errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server/closedts"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Service implements cdcpb.ChangeDataServer.
type Service struct {
	host  *service.Host
	feeds *Feeds
}

// New returns the service, and starts its feeds. Without feeds, its methods return Unimplemented.
func New(h *service.Host, f *Feeds, source Source, closed *closedts.Service) *Service {
	s := &Service{h, f}
	if f != nil {
		f.source, f.closed, f.safePoint = source, closed, h.Rules.SafePoint
		f.restrictions, f.allowed = h.Gate.Restrictions, s.checkFeedRange
		f.start()
	}
	return s
}

// The features that clients may request.
const (
	// streamMultiplexing means several feeds of one region in one stream.
	streamMultiplexing = "stream-multiplexing"
	// rawFeeds means that the client knows what feeds of raw keys promise here, which is less than in TiKV: raw
	// keys have no versions. Package watch is such a client.
	rawFeeds = "shoal-raw"
	// keyspaceFeeds means that each feed of the stream follows one keyspace: its transactions, or its raw keys,
	// which have the form of API version 2. Such a feed is refused while the keyspace is disabled. A client that
	// follows the transactions of the whole cluster also gets the last changes of a disabled keyspace.
	keyspaceFeeds = "shoal-keyspace"
)

// EventFeedV2 serves a stream with many feeds. The client names the features that it needs in the metadata.
func (s *Service) EventFeedV2(to cdcpb.ChangeData_EventFeedV2Server) error {
	unknown := slices.DeleteFunc(featuresOf(to.Context()), func(feature string) bool {
		return feature == streamMultiplexing || feature == rawFeeds || feature == keyspaceFeeds
	})
	if len(unknown) > 0 {
		slices.Sort(unknown)
		return status.Errorf(codes.Unimplemented, "this store does not support the features %s", strings.Join(unknown, ", "))
	}
	return s.EventFeed(to)
}

func featuresOf(ctx context.Context) (features []string) {
	md, _ := metadata.FromIncomingContext(ctx)
	for _, list := range md.Get("features") {
		for _, feature := range strings.Split(list, ",") {
			if feature = strings.TrimSpace(feature); feature != "" {
				features = append(features, feature)
			}
		}
	}
	return features
}

// wantsGaps reports whether the client of a stream understands gaps and signs of life.
func wantsGaps(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, gap.Metadata)) > 0
}

// EventFeed serves a stream like EventFeedV2, without features.
func (s *Service) EventFeed(to cdcpb.ChangeData_EventFeedServer) error {
	if s.feeds == nil {
		return status.Error(codes.Unimplemented, "this store has no change feeds")
	}
	return s.host.UntilStopping(func() error { return s.serveFeeds(to) })
}

// serveFeeds ends when the client closes its side, and the feeds with it.
func (s *Service) serveFeeds(to cdcpb.ChangeData_EventFeedServer) error {
	if wantsGaps(to.Context()) {
		if err := to.SetHeader(metadata.Pairs(gap.Metadata, "true")); err != nil {
			return err
		}
	}
	id, stream := s.feeds.open(service.AddressOf(to.Context()), watcherOf(to.Context()))
	defer s.feeds.close(id)
	ctx, cancel := context.WithCancel(to.Context())
	defer cancel()
	received := make(chan error, 1)
	receive := func() {
		defer cancel()
		received <- s.receiveFeedRequests(to, id)
	}
	if !s.host.Go(receive) {
		return service.ErrStopping
	}
	if err := s.sendFeeds(ctx, to, id, stream); err != nil {
		if stderrors.Is(err, feed.ErrStalled) {
			err = status.Error(codes.DeadlineExceeded, err.Error())
		}
		return err
	}
	select {
	case err := <-received:
		return err
	default:
		return to.Context().Err()
	}
}

// sendFeeds sends until ctx ends or the stream stalls. The sender has its own goroutine: while the client
// receives nothing, Send blocks until the handler of the stream returns.
func (s *Service) sendFeeds(ctx context.Context, to cdcpb.ChangeData_EventFeedServer, id uint64, stream feedStream,
) error {
	sent := make(chan error, 1)
	if !s.host.Go(func() { sent <- s.feeds.send(ctx, id, stream.waiting, s.whileGranted(to)) }) {
		return service.ErrStopping
	}
	select {
	case err := <-sent:
		return err
	case <-stream.stalled:
		return feed.ErrStalled
	}
}

// errGrantsChanged ends a stream of feeds. The client registers them again, and the server checks them again.
var errGrantsChanged = status.Error(codes.Unavailable, "the grants of certificates have changed")

// whileGranted returns the function that sends to a client until the grants change. A stream has a message
// every second, because resolved timestamps advance.
func (s *Service) whileGranted(to cdcpb.ChangeData_EventFeedServer) func(*cdcpb.ChangeDataEvent) error {
	began, client := s.host.Grants(), request.Client{Rights: s.host.Rights(to.Context())}
	return func(e *cdcpb.ChangeDataEvent) error {
		if s.host.Grants() != began && s.host.Rights(to.Context()) != nil {
			return errGrantsChanged
		}
		for _, event := range e.Events {
			if failed := event.GetError(); failed.GetEpochNotMatch() != nil {
				f := request.Failure{Region: &errorpb.Error{EpochNotMatch: failed.EpochNotMatch}}
				failed.EpochNotMatch = f.For(client).Region.EpochNotMatch
			}
		}
		return to.Send(e)
	}
}

func (s *Service) receiveFeedRequests(to cdcpb.ChangeData_EventFeedServer, id uint64) error {
	for {
		req, err := to.Recv()
		if stderrors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		switch req.Request.(type) {
		case *cdcpb.ChangeDataRequest_NotifyTxnStatus_: // TiCDC sends it without a checkpoint
			if req.CheckpointTs > 0 {
				s.feeds.demand(id, req.CheckpointTs)
			}
		case *cdcpb.ChangeDataRequest_Deregister_:
			s.feeds.call(func(m *feed.Machine, now time.Duration) { m.Deregister(now, id, req.RequestId, req.RegionId) })
		default:
			s.registerFeed(to.Context(), id, req)
		}
	}
}

func (s *Service) registerFeed(ctx context.Context, id uint64, req *cdcpb.ChangeDataRequest) {
	q := &feed.Request{
		Stream: id, RegionID: req.RegionId, RequestID: req.RequestId, Version: req.RegionEpoch.GetVersion(),
		Start: req.StartKey, End: req.EndKey, Checkpoint: req.CheckpointTs, Old: req.ExtraOp == kvrpcpb.ExtraOp_ReadOldValue,
		Keyspace: slices.Contains(featuresOf(ctx), keyspaceFeeds), Gaps: wantsGaps(ctx),
		Held: len(metadata.ValueFromIncomingContext(ctx, registration.HeldHeader)) > 0,
		// Package watch of every release requests rawFeeds.
		Alive: slices.Contains(featuresOf(ctx), rawFeeds),
	}
	if req.KvApi == cdcpb.ChangeDataRequest_RawKV {
		q.Raw, q.Old, q.Gaps, q.Checkpoint = true, false, false, 0
		switch {
		case q.Keyspace:
			q.Layout = keyspace.V2
		case s.host.Rules.TTL:
			q.Layout = keyspace.V1TTL
		}
	}
	if !q.Raw || q.Keyspace {
		q.Start, q.End = storedBounds(q.Start, q.End)
	}
	f := s.feeds
	if err := s.checkFeed(ctx, req, q); err != nil {
		f.call(func(m *feed.Machine, now time.Duration) { m.Refuse(now, q, err) })
		return
	}
	f.call(func(m *feed.Machine, now time.Duration) {
		// This is not a part of checkFeed, because the keyspace may have been disabled meanwhile.
		if err := s.checkFeedRange(q); err != nil {
			m.Refuse(now, q, err)
			return
		}
		m.Register(now, q, f.source.View(q.RegionID), f.oldest(q))
	})
}

// checkFeedRange returns an error if the feed of a keyspace has keys of another kind, or if the keyspace is
// disabled.
func (s *Service) checkFeedRange(q *feed.Request) error {
	if !q.Keyspace {
		return nil
	}
	mode, r := keyspace.Txn, request.KeyRange{Start: service.UserBoundary(q.Start), End: service.UserBoundary(q.End)}
	if q.Raw {
		mode = keyspace.Raw
	}
	if err := commands.CheckRangeMode("event_feed", mode, r, s.host.Gate.Restrictions.Table()); err != nil {
		return &compatibilityError{err.Error()}
	}
	return nil
}

// foreignClusterError rejects a request for another cluster, and compatibilityError one that no Shoal serves.
type (
	foreignClusterError struct{ current, requested uint64 }
	compatibilityError  struct{ reason string }
)

func (e *foreignClusterError) Error() string { return "the request is for another cluster" }
func (e *compatibilityError) Error() string  { return e.reason }

func (s *Service) checkFeed(ctx context.Context, req *cdcpb.ChangeDataRequest, q *feed.Request) error {
	if id := req.GetHeader().GetClusterId(); id != 0 && s.host.ClusterID != 0 && id != s.host.ClusterID {
		return &foreignClusterError{current: s.host.ClusterID, requested: id}
	}
	switch {
	case q.Raw && !slices.Contains(featuresOf(ctx), rawFeeds):
		return &compatibilityError{"change feeds of raw keys need a timestamp for each change, and Shoal has none for raw keys"}
	case req.FilterLoop:
		return &compatibilityError{"filter_loop is not supported: commit records do not name the source of a transaction"}
	}
	if err := s.admitFeed(ctx, q); err != nil {
		if request.NewFailure(err, req.RegionId).Region != nil {
			return err
		}
		return &compatibilityError{err.Error()}
	}
	if s.host.HoldsNothing() {
		return errNoData
	}
	return nil
}

// admitFeed admits the feed of a part of a region.
func (s *Service) admitFeed(ctx context.Context, q *feed.Request) (err error) {
	a := commands.Applicant{Name: "event_feed", Mode: keyspace.Txn, Rights: s.host.Rights(ctx), Alone: true}
	if q.Raw {
		a.Mode = keyspace.Raw
	}
	if q.Keyspace {
		a.Version = keyspace.V2
	}
	if a.Rights != nil {
		if a.Region, err = s.partOf(q); err != nil {
			return err
		}
		if !q.Keyspace && !q.Raw && s.host.Gate.Keyspaces() && !a.Allowed(a.Region) {
			if err := omitKeyspaces(q, &a); err != nil {
				return err
			}
		}
	}
	_, err = s.host.Gate.Admit(ctx, &a)
	return err
}

// omitKeyspaces removes the keys of keyspaces from the feed of a client that may read the keys of API version
// 1. Like a scan, its feeds may then cover any range. Where nothing remains, the feed has only resolved
// timestamps.
func omitKeyspaces(q *feed.Request, a *commands.Applicant) error {
	if !a.Rights.Enforced() || a.Rights.CheckKey(access.Use{}, nil) != nil {
		return nil //nolint:nilerr // admission then checks the unchanged request, and rejects it
	}
	start, end := a.Region.StartKey, a.Region.EndKey
	for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
		lower, upper := keyspace.ModeRange(mode)
		switch first, _ := keyspace.ModeOf(start); {
		case first == mode && len(end) > 0 && bytes.Compare(end, upper) <= 0:
			// No version of a key is in this range, because it is shorter than a timestamp.
			q.Start, q.End = append(slices.Clip(start), 0), append(slices.Clip(start), 0, 0)
			a.Rights = nil
			return nil
		case first == mode:
			start = keys.EncodeBytes(nil, upper)
		case len(end) > 0 && end[0] == lower[0]:
			end = keys.EncodeBytes(nil, lower)
		}
	}
	if keyspace.Overlaps(service.UserBoundary(start), service.UserBoundary(end)) {
		return &region.ServerIsBusyError{Reason: "the region is not split at the boundaries of keyspaces yet"}
	}
	q.Start, q.End, a.Region = start, end, &metapb.Region{StartKey: start, EndKey: end}
	return nil
}

// partOf returns the part of its region that a feed requests.
func (s *Service) partOf(q *feed.Request) (*metapb.Region, error) {
	part := &metapb.Region{StartKey: q.Start, EndKey: q.End}
	view := s.feeds.source.View(q.RegionID)
	if view == nil || view.Region.GetRegionEpoch().GetVersion() != q.Version {
		return nil, &region.EpochNotMatchError{} // the client looks the region up again
	}
	if bytes.Compare(part.StartKey, view.Region.StartKey) < 0 {
		part.StartKey = view.Region.StartKey
	}
	if end := view.Region.EndKey; len(end) > 0 && (len(part.EndKey) == 0 || bytes.Compare(end, part.EndKey) < 0) {
		part.EndKey = end
	}
	return part, nil
}

// errNoData rejects a feed of a cluster without data, because its first write may be of the other kind.
var errNoData = &region.ServerIsBusyError{Reason: errtext.HoldsNothing}
