package sim

import (
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/history"
	"github.com/shoal-kv/shoal/sim/world"
)

// task is an operation of a client. It takes at least one request for each region.
type task struct {
	name string
	// keys are the keys without an answer, in order. The next request goes to the region that contains the first
	// one.
	keys [][]byte
	// replica allows any peer to answer, also a follower or a learner. The answer must be as recent as the
	// leader's.
	replica bool
	// echoes is the probability that a request arrives a second time, later, as if the network had duplicated
	// it.
	echoes float64
	// attempt creates a request to a region for those of the keys that are in it.
	attempt func(ctx *kvrpcpb.Context, r *metapb.Region) attempt
}

// attempt is one request and its operation in the history, which is nil for a transaction's request.
type attempt struct {
	request proto.Message
	op      *history.Op
	// answered handles a response without an error, and removes its keys from the task.
	answered func(resp any)
}

// errand performs a task like the sender of a real client. It finds the region and sends the request to the
// peer that should lead it. Depending on the response, it sends another request at once, to another peer,
// after a delay, or with a newer region.
type errand struct {
	cl       *client
	task     *task
	deadline world.Time
	waits    [waitKinds]int
	// lastPeer is the peer that received the last request.
	lastPeer *metapb.Peer
	done     func(ok bool)
}

// wait is a reason to wait. The delay for each reason grows separately.
type wait int

const (
	waitAnswer wait = iota // a store did not answer
	waitRegion             // the cache was wrong
	waitLeader             // there is no leader
	waitStale              // leadership changed
	waitReady              // a peer has no data yet, cannot read yet, or has too many writes
	waitBusy               // the request's time limit has passed
	waitScheduler
	waitSpace // a disk is full
	waitKinds
)

// waits are the shortest and the longest delay for each reason. With jitter, half of the delay is random.
var waits = [waitKinds]struct {
	least, most time.Duration
	jitter      bool
}{
	waitAnswer:    {100 * time.Millisecond, 2 * time.Second, true},
	waitRegion:    {2 * time.Millisecond, 500 * time.Millisecond, false},
	waitLeader:    {2 * time.Millisecond, 500 * time.Millisecond, false},
	waitStale:     {2 * time.Millisecond, time.Second, false},
	waitReady:     {2 * time.Millisecond, time.Second, false},
	waitBusy:      {2 * time.Second, 10 * time.Second, true},
	waitScheduler: {500 * time.Millisecond, 3 * time.Second, true},
	waitSpace:     {500 * time.Millisecond, 5 * time.Second, true},
}

const (
	// answerTimeout is how long a client waits for one answer. maxTries is the number of requests that it sends
	// with the same cached region.
	answerTimeout = 2 * time.Second
	maxTries      = 10
	// longestEcho is the longest delay of a duplicated request.
	longestEcho = 5 * time.Second
)

// step sends the next request of the task.
func (e *errand) step() {
	if len(e.task.keys) == 0 {
		e.done(true)
		return
	}
	r := e.cl.cache.find(e.place())
	if r == nil {
		e.lookUp()
		return
	}
	if r.tries++; r.tries > maxTries {
		e.cl.cache.drop(r)
		e.wait(waitRegion)
		return
	}
	e.send(r)
}

// place returns the stored form of the task's next key.
func (e *errand) place() []byte {
	if e.cl.keys.encodes() {
		return e.cl.c.stored(e.task.keys[0])
	}
	return e.task.keys[0]
}

func (e *errand) lookUp() {
	e.cl.c.sched.locate(e.cl.p, e.place(), func(r *metapb.Region, leader *metapb.Peer) {
		if r == nil {
			e.wait(waitScheduler)
			return
		}
		e.cl.cache.put(r, leader)
		if e.cl.cache.find(e.place()) == nil {
			e.wait(waitRegion) // the cache is newer than the scheduler's answer, but not sufficient
			return
		}
		e.step()
	})
}

func (e *errand) send(r *cachedRegion) {
	c, peer := e.cl.c, r.target()
	if e.task.replica {
		peer = r.Peers[e.cl.rng.IntN(len(r.Peers))]
	}
	e.lastPeer = peer
	s := c.storeWith(peer.StoreId)
	// The store's disk was lost, and a new store serves at its address. It reports the mismatch, and then real
	// clients look up the region again.
	if s == nil {
		e.cl.cache.drop(r)
		e.wait(waitRegion)
		return
	}
	ctx := &kvrpcpb.Context{RegionId: r.Id, RegionEpoch: r.RegionEpoch, Peer: peer, ReplicaRead: e.task.replica}
	e.cl.keys.describe(ctx)
	a := e.task.attempt(ctx, e.cl.decoded(r.Region))
	if load, ok := a.request.(*rows); ok {
		e.writeTables(r, a, load, s)
		return
	}
	e.cl.note(a.request)
	serve := func(answer func(any)) { s.front.handleFrom(e.cl, a.request, answer) }
	c.call(e.cl.p, s.p, answerTimeout, serve, func(resp any) { e.received(r, a, resp) })
	if world.Chance(e.cl.rng, e.task.echoes) {
		e.cl.p.After(world.Between(e.cl.rng, 0, longestEcho), func() {
			c.call(e.cl.p, s.p, answerTimeout, serve, func(any) {})
		})
	}
}

// nextPeer selects another peer. A read that any replica may answer does not need this: it draws a peer each
// time.
func (e *errand) nextPeer(r *cachedRegion) {
	if !e.task.replica {
		r.nextPeer()
	}
}

// received handles the result of a request. An attempt without an answer stays open in the history.
func (e *errand) received(r *cachedRegion, a attempt, resp any) {
	answer, ok := resp.(interface{ GetRegionError() *errorpb.Error })
	if !ok { // lost, rejected, or late
		e.nextPeer(r)
		e.wait(waitAnswer)
		return
	}
	if failed := answer.GetRegionError(); failed != nil {
		if a.op != nil && failed.StaleCommand == nil { // which may also mean that the outcome is unknown
			a.op.Reject()
		}
		e.refused(r, failed)
		return
	}
	if text, ok := resp.(interface{ GetError() string }); ok && text.GetError() != "" {
		e.done(false) // final: the user receives the error
		return
	}
	r.tries, e.waits = 0, [waitKinds]int{}
	a.answered(resp)
	e.step()
}

// refused handles a region error.
func (e *errand) refused(r *cachedRegion, failed *errorpb.Error) {
	switch {
	case failed.NotLeader.GetLeader() != nil:
		if !r.lead(failed.NotLeader.Leader) {
			e.forget(r)
			return
		}
		e.step()
	case failed.NotLeader != nil:
		e.nextPeer(r)
		e.wait(waitLeader)
	case failed.EpochNotMatch != nil:
		e.reshape(r, failed.EpochNotMatch.CurrentRegions)
	case failed.ServerIsBusy != nil:
		e.wait(waitBusy)
	case failed.StaleCommand != nil:
		e.wait(waitStale)
	case failed.RegionNotInitialized != nil, failed.ReadIndexNotReady != nil, failed.ProposalInMergingMode != nil,
		failed.MaxTimestampNotSynced != nil:
		e.wait(waitReady)
	case failed.DataIsNotReady != nil:
		e.nextPeer(r)
		e.wait(waitReady)
	case failed.DiskFull != nil:
		e.wait(waitSpace)
	case failed.RaftEntryTooLarge != nil:
		e.cl.c.violate("client %d: a small request is too large: %s", e.cl.id, failed)
	default: // RegionNotFound, KeyNotInRegion, StoreNotMatch, MismatchPeerId: the cache is wrong
		e.forget(r)
	}
}

func (e *errand) forget(r *cachedRegion) {
	e.cl.cache.drop(r)
	e.wait(waitRegion)
}

// reshape updates the cache with the regions that a store reports. If they are older than the cached ones,
// the client waits until the store has caught up.
func (e *errand) reshape(r *cachedRegion, now []*metapb.Region) {
	if len(now) == 0 {
		e.forget(r)
		return
	}
	for _, n := range now {
		if n.Id == r.Id && region.IsEpochStale(n.RegionEpoch, r.RegionEpoch) {
			e.wait(waitRegion)
			return
		}
	}
	e.cl.cache.drop(r)
	for _, n := range now {
		if !e.cl.keys.overlaps(n) {
			e.cl.c.violate("client %d, which uses the keys of %q, hears of region %d at %q", e.cl.id, e.cl.keys.prefix, n.Id, n.StartKey)
		}
		e.cl.cache.put(n, region.FindPeerOn(n, e.lastPeer.StoreId))
	}
	e.step()
}

// wait continues after a delay, which grows with each call, or at the task's deadline if that comes first.
func (e *errand) wait(kind wait) {
	w := &waits[kind]
	d := min(w.least<<min(e.waits[kind], 16), w.most)
	if w.jitter {
		d = d/2 + world.Between(e.cl.rng, 0, d/2)
	}
	e.waits[kind]++
	if e.cl.c.w.Now()+world.Time(d) > e.deadline {
		e.done(false)
		return
	}
	e.cl.p.After(d, e.step)
}
