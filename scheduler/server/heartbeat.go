package server

import (
	stderrors "errors"
	"io"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/wire"
)

// RegionHeartbeat serves one store's stream: its leaders report their regions, and receive orders. One
// goroutine receives and processes the reports, and this one sends, so that other goroutines can also send
// orders. The stream ends together with the leadership, so that the store looks for the next leader.
func (s *service) RegionHeartbeat(stream pdpb.PD_RegionHeartbeatServer) error {
	t := s.term.Load()
	if t == nil {
		return errNotLeader
	}
	out := make(chan *pdpb.RegionHeartbeatResponse, streamQueue)
	ended := make(chan error, 1)
	s.receivers.Go(func() { ended <- s.receiveHeartbeats(t, stream, out) })
	for {
		select {
		case res := <-out:
			if err := stream.Send(res); err != nil {
				return err
			}
		case err := <-ended:
			return err
		case <-t.leadership.Lost():
			return errNotLeader
		}
	}
}

// receiveHeartbeats reads the stream until it ends. The handler ends it earlier by returning.
func (s *service) receiveHeartbeats(t *term, stream pdpb.PD_RegionHeartbeatServer,
	out chan *pdpb.RegionHeartbeatResponse,
) error {
	var bound uint64
	defer func() { t.streams.unbind(bound, out) }()
	for {
		req, err := stream.Recv()
		if stderrors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := s.leads(req.GetHeader()); err != nil {
			return err
		}
		if store := req.GetLeader().GetStoreId(); store != 0 && store != bound {
			t.streams.unbind(bound, out)
			t.streams.bind(store, out)
			bound = store
		}
		res, err := t.heartbeat(req)
		if err != nil {
			return err
		}
		if res != nil {
			t.send(bound, res)
		}
	}
}

// heartbeat processes one report. It returns an order, an error header, or nil; an error ends the stream.
func (t *term) heartbeat(req *pdpb.RegionHeartbeatRequest) (*pdpb.RegionHeartbeatResponse, error) {
	began := time.Now()
	store := req.GetLeader().GetStoreId()
	var command *operator.Order
	lags := false
	_, err := t.sequencer.propose(func(at machine.Now) (_ *machine.Save, err error) {
		command, err = t.machine.RegionHeartbeat(wire.Region(req), at)
		lags = t.machine.HasPendingRegions()
		return nil, err
	})
	if lags {
		t.regions.wakeUp()
	}
	var stale *cluster.StaleError
	switch {
	case err == machine.ErrNotBootstrapped:
	case stderrors.As(err, &stale):
		t.metrics.Heartbeat(store, "report", "stale")
	case err != nil:
		t.metrics.Heartbeat(store, "report", "err")
	default:
		t.metrics.Received(store, began)
		return t.command(command)
	}
	return t.refuse(req, err)
}

// command converts an order for a store, which may be nil. It waits while the lease has lapsed: a leader that
// was replaced sends no order, because the next leader may have newer information.
func (t *term) command(c *operator.Order) (*pdpb.RegionHeartbeatResponse, error) {
	switch {
	case c == nil:
		return nil, nil
	case !t.leadership.Confirm():
		return nil, errNotLeader
	case c.First:
		t.log.Debug("an order is sent to a region's leader", zap.Uint64("region", c.Region), zap.Uint64("store", c.Leader.GetStoreId()),
			zap.String("operator", c.For))
	}
	return wire.Order(c, t.clusterID), nil
}

// refuse returns the answer for a rejected report.
func (t *term) refuse(req *pdpb.RegionHeartbeatRequest, why error) (*pdpb.RegionHeartbeatResponse, error) {
	t.log.Info("a region heartbeat was refused", zap.Uint64("region", req.GetRegion().GetId()), zap.Error(why))
	h, err := t.refused(why)
	return &pdpb.RegionHeartbeatResponse{Header: h, RegionId: req.GetRegion().GetId(), TargetPeer: req.GetLeader()}, err
}
