package replicatest

import (
	"bytes"
	stderrors "errors"
	"io"
	"math/rand/v2"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore"
	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/internal/machine"
	"github.com/shoal-kv/shoal/sim/disk"
	"github.com/shoal-kv/shoal/sim/world"
)

// host is what package replica runs on a host, with events instead of goroutines, and a disk that loses
// unsynced data.
type host struct {
	c    *cluster
	id   uint64
	p    *world.Process
	disk *disk.Disk
	rand *rand.Rand

	// The state since the last start.
	opened  *raftstore.Disk
	store   *raftstore.Store
	step    *raftstore.Stepper
	busy    []bool
	calls   *machine.Calls
	applier *machine.Applier
	trimmer *machine.Trimmer
	feed    *machine.Feed
	behind  bool // the applier must read the engine
	user    replica.StateMachine
	follows bool // an event will apply commands
}

const (
	group = 1
	tick  = 100 * time.Millisecond
	// sliceBytes and trimBytes are small, so that there are many snapshots.
	sliceBytes = 100
	trimBytes  = 500
)

func newHost(c *cluster, id uint64, name string) *host {
	return &host{c: c, id: id, p: c.w.NewProcess(int(id), name), disk: disk.New(c.w, name), rand: c.w.Rand(name + "/host")}
}

// found writes the first state of the group.
func (h *host) found(peers []*metapb.Peer) {
	d, err := h.disk.Open(h.p, h.c.w.Trace)
	if err == nil {
		err = raftstore.WriteFirstRegion(d, machine.FirstRegion(group, group, peers), false)
	}
	h.c.must(err)
}

func (h *host) start() {
	if h.p.Up() {
		return
	}
	h.p.Start()
	var err error
	h.opened, err = h.disk.Open(h.p, h.c.w.Trace)
	h.c.must(err)
	cfg := config.Default()
	cfg.DivideMemory()
	m := raftstore.MachineConfig(cfg, h.id, h.rand.Uint64())
	m.ApplyDelay, m.Split, m.HashTicks, m.Bundles = 0, raftmachine.SplitLimits{}, 0, false
	m.LogGC = raftmachine.LogGC{Ticks: 10, Threshold: 10, Count: 50}
	h.store, err = raftstore.Open(raftstore.Options{
		Machine: m, RaftWorkers: 1, Limits: raftstore.NewLimits(&cfg.Raftstore.Queues), Tick: tick,
		Stats: func(*pdpb.StoreStats) {}, Disk: h.opened, Transport: h, Scheduler: noScheduler{}, Clock: h.clock,
		Logger:  zap.NewNop(),
		Metrics: raftstore.NewMetrics(prometheus.NewRegistry()), Watch: raftstore.Watch{Apply: h.noteApplied},
		Observed: h.noteObserved,
	})
	h.c.must(err)
	h.step = raftstore.NewStepper(h.store)
	h.busy = make([]bool, len(h.step.Workers()))
	h.user = h.c.test.New()
	h.calls, h.follows, h.feed, h.behind = new(machine.Calls), false, new(machine.Feed), false
	h.applier, h.trimmer = machine.NewApplier(group, &watched{h.user, h}), machine.NewTrimmer(group)
	h.follow()
	h.tick()
	h.pump()
}

// kill ends the host as if its power had failed.
func (h *host) kill() {
	if !h.p.Up() {
		return
	}
	calls := h.calls
	h.p.Kill()
	h.disk.Crash()
	calls.Abandon(io.ErrUnexpectedEOF)
}

func (h *host) clock() raftmachine.Instant { return raftmachine.Instant(h.p.Monotonic()) }

func (h *host) tick() {
	h.ended(h.step.Tick())
	h.pump()
	h.p.After(tick, h.tick)
}

// pump starts every idle worker that has work. It must be called after every call into the store.
func (h *host) pump() {
	if !h.p.Up() {
		return
	}
	for i, kind := range h.step.Workers() {
		if h.busy[i] || !h.step.Waits(i) {
			continue
		}
		h.busy[i] = true
		h.step.Begin(i)
		h.p.Soon(h.disk.Latency(kind, h.c.w.Now()), func() {
			h.busy[i] = false
			h.ended(h.step.Step(i))
			h.pump()
		})
	}
}

func (h *host) ended(err error) {
	if err != nil {
		h.c.fail("%s stops: %v", h.p.Name, err)
	}
}

// noteApplied is called after each batch of the apply worker.
func (h *host) noteApplied(_ []apply.Work, effects *apply.Effects) {
	h.ended(h.trimmer.Applied(effects, h.opened.Data))
	h.follow()
}

func (h *host) noteObserved(reports []apply.Observed) {
	for i := range reports {
		h.c.must(h.feed.Report(&reports[i]))
	}
	h.follow()
}

// follow applies committed commands soon.
func (h *host) follow() {
	if h.follows {
		return
	}
	h.follows = true
	h.p.Soon(world.Between(h.rand, 0, 20*time.Millisecond), func() {
		h.follows = false
		progress, err := h.applyNext()
		if h.behind = h.advanced(&progress, err); h.behind {
			h.follow()
		}
	})
}

func (h *host) applyNext() (machine.Progress, error) {
	if err := h.applier.Prepare(h.opened.Data); err != nil {
		return machine.Progress{}, err
	}
	if writes, index, complete := h.feed.Take(); complete && !h.behind {
		h.c.followed += len(writes)
		return h.applier.Follow(writes, index)
	}
	if !h.feed.Observed() && h.hasPeer() {
		h.observe()
	}
	snap := h.opened.Data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	return h.applier.Advance(snap, sliceBytes)
}

func (h *host) observe() {
	h.store.Observe(group, apply.Observe{Observer: 1})
	h.pump()
}

func (h *host) runs() bool { return h.p.Up() && !h.p.Suspended() }

func (h *host) hasPeer() bool {
	v := h.store.View(group)
	return v != nil && !v.Gone
}

func (h *host) advanced(progress *machine.Progress, err error) (more bool) {
	if err != nil && (!stderrors.Is(err, errDisk) || !h.applier.Partial()) {
		h.c.fail("%s: %v", h.p.Name, err)
		return false
	}
	for _, r := range progress.Results {
		if !r.Repeated && !r.Expired {
			h.c.placed[r.At] = r.Index
		} else {
			h.c.repeated++
		}
	}
	h.calls.Advanced(progress)
	if err != nil {
		h.c.retries++
		h.calls.Abandon(err)
		return true
	}
	image, err := h.trimmer.Begin(h.applier, h.id, trimBytes)
	if err != nil {
		h.c.fail("%s: Snapshot fails: %v", h.p.Name, err)
	}
	if image != nil {
		h.c.snapshots++
		h.p.Soon(world.Between(h.rand, 0, 500*time.Millisecond), func() {
			if err := h.trimmer.Write(image, h.opened.Data); err != nil {
				h.c.fail("%s: a snapshot fails: %v", h.p.Name, err)
			}
			h.observe()
		})
	}
	if progress.Restored != (machine.Position{}) {
		h.c.restores++
	}
	return progress.More
}

// watched is the user's state machine. It reports each result.
type watched struct {
	replica.StateMachine
	h *host
}

func (w *watched) Apply(e replica.Entry) []byte {
	command := bytes.Clone(e.Command)
	result := w.StateMachine.Apply(e)
	e.Command = command
	w.h.c.noteResult(w.h, &applied{e, bytes.Clone(result)})
	return result
}

// wrongFile begins a state that the state machine refuses. A real one might accept any bytes.
const wrongFile = "replicatest: a wrong file\n"

var (
	errWrongFile = errors.New("the file is wrong")
	errDisk      = errors.New("the state machine's disk fails for a moment")
)

// Restore fails for a wrong file after it has changed the state, and sometimes for a right one.
func (w *watched) Restore(r io.Reader) error {
	if !w.h.c.over && w.h.rand.IntN(10) == 0 {
		return errDisk
	}
	state, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	state, wrong := bytes.CutPrefix(state, []byte(wrongFile))
	if err := w.StateMachine.Restore(bytes.NewReader(state)); err != nil || !wrong {
		return err
	}
	return errWrongFile
}

// Send implements raftstore.Transport. Messages are encoded as on a real connection.
func (h *host) Send(msgs []*raft_serverpb.RaftMessage) {
	for _, m := range msgs {
		b, err := m.Marshal()
		h.c.must(err)
		to := h.c.hosts[m.ToPeer.StoreId-1]
		if m.Message.GetMsgType() == eraftpb.MessageType_MsgSnapshot {
			h.sendSnapshot(to, m, b)
			continue
		}
		h.c.net.Send(h.p, to.p, func() { to.arrive(b) })
	}
}

func (h *host) arrive(b []byte) {
	m := new(raft_serverpb.RaftMessage)
	h.c.must(m.Unmarshal(b))
	h.store.Deliver([]*raft_serverpb.RaftMessage{m})
	h.pump()
}

// sendSnapshot sends the region's data and then the message. The sender always learns a result.
func (h *host) sendSnapshot(to *host, m *raft_serverpb.RaftMessage, b []byte) {
	meta := m.Message.Snapshot.Metadata
	key := snapfile.Key{RegionID: m.RegionId, Term: meta.Term, Index: meta.Index}
	deliver := disk.Transfer(h.c.net, h.p, to.p,
		func() []byte { return disk.ReadSnapshot(h.opened.Snapshots, key) },
		func(data []byte) bool {
			ok := disk.ReceiveSnapshot(to.p, h.c.w.Trace, to.opened.Snapshots, key, m, data)
			if ok {
				to.arrive(b)
			}
			return ok
		},
		func(ok bool) {
			h.store.SnapshotSent(m.RegionId, m.ToPeer.Id, ok)
			h.pump()
		})
	if deliver != nil {
		deliver()
	}
}
