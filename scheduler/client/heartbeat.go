package client

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
)

// maxQueued is the maximum number of heartbeats that wait for the stream. Above it, the client drops
// heartbeats of further regions; these regions report again.
const maxQueued = 1 << 17

// heartbeats is the queue of the stream: the newest heartbeat of each region, in the order in which the
// regions first reported.
type heartbeats struct {
	mu    sync.Mutex
	order []uint64
	byID  map[uint64]*pdpb.RegionHeartbeatRequest
	wake  chan struct{}
}

func newHeartbeats() *heartbeats {
	return &heartbeats{
		byID: make(map[uint64]*pdpb.RegionHeartbeatRequest), wake: make(chan struct{}, 1),
	}
}

func (h *heartbeats) put(req *pdpb.RegionHeartbeatRequest) {
	id := req.GetRegion().GetId()
	h.mu.Lock()
	if h.byID[id] == nil {
		if len(h.order) >= maxQueued {
			h.mu.Unlock()
			return
		}
		h.order = append(h.order, id)
	}
	h.byID[id] = req
	h.mu.Unlock()
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// take removes and returns all heartbeats.
func (h *heartbeats) take() []*pdpb.RegionHeartbeatRequest {
	h.mu.Lock()
	defer h.mu.Unlock()
	batch := make([]*pdpb.RegionHeartbeatRequest, 0, len(h.order))
	for _, id := range h.order {
		batch = append(batch, h.byID[id])
	}
	h.order = h.order[:0]
	clear(h.byID)
	return batch
}

// RegionHeartbeat queues a report of a region that this store leads. It never blocks and may lose the report.
// It sets the header; the client then owns the request.
func (c *Client) RegionHeartbeat(req *pdpb.RegionHeartbeatRequest) {
	req.Header = c.header()
	c.heartbeat.put(req)
}

// Start handles splits, opens the heartbeat stream and keeps it open until Close. It calls onResponse for
// each order. It calls onReconnect whenever a stream was opened, including the first one; onReconnect should
// make every leader report again. Both run on goroutines of the client, one call at a time each, and must not
// block. Start may be called only once.
func (c *Client) Start(onResponse func(*pdpb.RegionHeartbeatResponse), onReconnect func()) {
	c.running.Go(c.serveSplits)
	c.running.Go(func() {
		pauses := wait.Backoff{First: minBackoff, Longest: maxBackoff}
		for c.ctx.Err() == nil {
			began := time.Now()
			err := c.stream(onResponse, onReconnect)
			if c.ctx.Err() != nil {
				return
			}
			c.log.Info("the heartbeat stream to the scheduler broke; opening it again", zap.Error(err))
			if time.Since(began) > maxBackoff {
				pauses.Reset()
			}
			pauses.Sleep(c.ctx)
		}
	})
}

// stream opens one stream and serves it until it breaks, or another leader is found.
func (c *Client) stream(onResponse func(*pdpb.RegionHeartbeatResponse), onReconnect func()) error {
	conn, l, err := c.leaderConn(c.ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	stream, err := pdpb.NewPDClient(conn).RegionHeartbeat(ctx)
	if err != nil {
		c.forgetLeader(l)
		return err
	}
	c.log.Info("reporting regions to the scheduler", zap.String("leader", l.addr))
	broken := make(chan error, 1)
	var receiving sync.WaitGroup
	receiving.Go(func() { broken <- c.receive(stream, onResponse) })
	defer func() { cancel(); receiving.Wait() }()
	onReconnect()
	for {
		for _, req := range c.heartbeat.take() {
			if err := stream.Send(req); err != nil {
				c.forgetLeader(l)
				return <-broken // Recv returns the reason, Send does not
			}
		}
		select {
		case <-c.heartbeat.wake:
		case err := <-broken:
			c.forgetLeader(l)
			return err
		}
	}
}

func (c *Client) receive(stream pdpb.PD_RegionHeartbeatClient, onResponse func(*pdpb.RegionHeartbeatResponse)) error {
	for {
		res, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := check(res.GetHeader()); err != nil {
			c.log.Warn("the scheduler refused a region's heartbeat",
				zap.Uint64("region", res.GetRegionId()), zap.Error(err))
			continue
		}
		onResponse(res)
	}
}
