package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/kv/storage/purge"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/sim/disk"
	"github.com/shoal-kv/shoal/sim/world"
)

// store is one store: the product's code, in a process that can die, on a disk that loses unsynced data.
type store struct {
	c *Cluster
	// id is 0 while the machine has an empty disk after it lost the previous one.
	id   uint64
	p    *world.Process
	disk *disk.Disk
	// decoded is the last decoded state of each region, because reads of it are much more frequent than changes.
	decoded map[uint64]decodedState
	// disks counts the lost disks. enrolling is set while a request for a new ID is pending.
	disks     int
	enrolling bool
	// running are the machines' settings since the last start.
	running machine.Settings
	// lives counts the starts. Election timeouts are drawn again at every start.
	lives uint64
	// settings are the settings since the last start.
	settings settings
	metrics  *raftstore.Metrics
	figures  *prometheus.Registry // the metrics

	// safePoint is the newest txn safe point that the store knows; a real store saves it on its disk. cluster is
	// the schedulers' last answer.
	safePoint uint64
	cluster   registration.Cluster
	// schedulerSeenAt is when the schedulers last answered, on the clock of the present start.
	schedulerSeenAt machine.Instant
	// answeredBeat is when the newest heartbeat with an answer was sent.
	answeredBeat world.Time

	rivalry rivalry
	random  *rand.Rand // for the numbers of starts, and the delays of noticeLoss

	// The state since the last start.
	starts      *datadir.Starts
	knownStarts *knownStarts
	opened      *raftstore.Disk
	st          *raftstore.Store
	step        *raftstore.Stepper
	busy        []bool
	front       *front
	feeds       *feeds // nil in a run without a watcher
	ticker      ticker
	// lost are the stores that the transport is about to report as unreachable.
	lost map[uint64]bool
	// looks counts the checks of the disk's usage.
	looks uint64
	// changed is, by region, the index of the last membership change that was passed to the log writer.
	changed map[uint64]uint64
	// stalled are the stalled workers. still, if set, suppresses ticks.
	stalled map[raftstore.WorkerKind]bool
	still   bool
	// late is the delay of the appends that the store receives.
	late time.Duration
	// dying is set while the machine fails. The store performs its last steps, but sends nothing.
	dying bool
}

func newStore(c *Cluster, id uint64) *store {
	name, figures := storeName(id), prometheus.NewRegistry()
	return &store{
		c: c, id: id, p: c.w.NewProcess(int(id), name), disk: c.newDisk(name),
		decoded: make(map[uint64]decodedState),
		random:  c.w.Rand(name + "/starts"),
		metrics: raftstore.NewMetrics(figures), figures: figures, stalled: make(map[raftstore.WorkerKind]bool),
	}
}

func (c *Cluster) newDisk(name string) *disk.Disk {
	d := disk.New(c.w, name)
	d.State.Defers = true
	d.Spoilt = &c.rot.spoilt
	return d
}

func storeName(id uint64) string { return fmt.Sprintf("store-%d", id) }

// join makes an empty disk a member of the cluster.
func (s *store) join() {
	dir, err := s.disk.Directory()
	s.c.must(err)
	ident, err := dir.Identity(context.Background(), s.c.sched.registry(), kvrpcpb.APIVersion_V1)
	s.c.must(err)
	if ident.StoreId != s.id {
		s.c.violate("store %d was given the id %d", s.id, ident.StoreId)
	}
}

// found creates the first region on the first store, and registers every store.
func (s *store) found() {
	d, err := s.disk.Open(s.p, s.c.w.Trace)
	s.c.must(err)
	s.c.must(raftstore.Bootstrap(context.Background(), d, s.meta(), s.c.sched.registry()))
	s.cluster = s.c.sched.putStore(s.meta(), s.self())
}

func (s *store) meta() *metapb.Store {
	return &metapb.Store{Id: s.id, Address: s.address(), Version: "8.5.0"}
}

func (s *store) address() string { return fmt.Sprintf("%s:%d", s.p.Name, s.id) }

// self returns what the store reports about itself, in addition to its meta.
func (s *store) self() registration.Store {
	self := registration.Store{Level: feature.Latest, SafePoint: s.safePoint}
	if s.c.cfg.Txn {
		self.Claims = registration.TxnData
	}
	if s.c.cfg.Keyspaces {
		self.Claims = registration.KeyspaceData
	}
	if f := s.front; f != nil {
		purge.Describe(&self, f.gate.Restrictions.Table().Archived(), f.purged)
	}
	if s.starts != nil { // there is no start yet during the set-up
		s.starts.Describe(&self)
	}
	if s.front != nil && s.front.kind != nil {
		s.front.kind.Describe(&self)
	}
	return self
}

// start starts the store from its disk.
func (s *store) start() {
	if s.p.Up() || s.c.w.Halted() {
		return
	}
	if s.id == 0 {
		s.enrol()
		return
	}
	if s.rivalry != unrivalled {
		s.contend()
		return
	}
	s.p.Start()
	s.lives++
	s.lost = make(map[uint64]bool)
	s.drawSettings()
	if err := s.open(); err != nil {
		if !disk.IsFault(err) {
			s.c.violate("store %d does not start again: %+v", s.id, err)
		}
		s.ended(err)
		return
	}
	s.step = raftstore.NewStepper(s.st)
	s.busy = make([]bool, len(s.step.Workers()))
	if s.c.txns != nil {
		s.disk.OnRecord = s.c.txns.recorder()
	}
	s.front, s.changed = newFront(s), make(map[uint64]uint64)
	if s.c.cfg.Watched {
		s.feeds = newFeeds(s)
	}
	s.watchStart()
	s.startCollection()
	s.front.collectTables()
	if s.c.cfg.hasTenant() {
		s.p.After(purgeEvery, s.front.purgeKeyspaces)
	}
	s.startTicker()
	s.lookAtDisk()
	s.c.sched.connect(s)
	s.beat()
}

// hears processes the scheduler's answer. The store may not be running, because the answer may be the
// permission to start.
func (s *store) hears(c registration.Cluster) {
	s.safePoint, s.cluster = max(s.safePoint, c.TxnSafePoint), c
	if s.front != nil {
		s.front.gate.Restrictions.Hear(&c)
	}
	if !s.p.Up() {
		return
	}
	s.schedulerSeenAt = machine.Instant(s.p.Monotonic())
	s.hearsTime(c.Timestamp)
	s.st.ClusterLevel(c)
	if k := s.front.kind; k != nil {
		k.hear(c)
	}
	s.pump()
}

// open creates the store from the content of its disk.
func (s *store) open() (err error) {
	if !s.c.cfg.EngineLog {
		if err = s.disk.MoveLog(); err != nil {
			return err
		}
	}
	if s.opened, err = s.disk.Open(s.p, s.c.w.Trace); err != nil {
		return err
	}
	if s.starts == nil {
		if s.starts, err = s.beginStart(); err != nil {
			return err
		}
	} else { // the start began with the request to the schedulers, perhaps in the old log
		s.starts.MoveTo(s.opened.RaftLog)
	}
	s.knownStarts = &knownStarts{starts: make(map[uint64]uint64)}
	cfg := s.c.cfg.Machine
	cfg.StoreID, cfg.Seed = s.id, s.c.cfg.Seed*31+s.id*7919+s.lives
	s.settings.apply(&cfg, s.c.cfg.Tick)
	if s.c.cfg.rots() {
		cfg.HashTicks, cfg.AutoRepair = uint64(compareEvery/s.settings.tick), true
	}
	s.running = cfg.Settings
	s.st, err = raftstore.Open(raftstore.Options{
		Machine: cfg, RaftWorkers: s.workers(), Limits: s.c.cfg.Limits, Tick: s.settings.tick,
		Stats: s.disk.Stats, Disk: s.opened, Transport: s, Scheduler: s,
		Clock:  func() machine.Instant { return machine.Instant(s.p.Monotonic()) },
		Logger: zap.NewNop(), Metrics: s.metrics,
		Watch:    raftstore.Watch{Round: s.watchRound, Apply: s.watchApply},
		Observed: func(reports []apply.Observed) { s.feeds.observed(reports) },
	})
	return err
}

// workers returns the number of raft workers for this start. Every third start has one fewer, so that stores
// divide their regions differently from each other, and from their own earlier starts.
func (s *store) workers() int {
	if (s.id+s.lives)%3 == 0 {
		return max(1, s.c.cfg.RaftWorkers-1)
	}
	return max(1, s.c.cfg.RaftWorkers)
}

// beginStart adds a start to the record of the data directory.
func (s *store) beginStart() (*datadir.Starts, error) {
	dir, err := s.disk.Directory()
	if err != nil {
		return nil, err
	}
	return dir.BeginStart(s.random.Uint64)
}

// kill ends the store as if its machine had failed. A write in progress may have reached the disk without an
// acknowledgement, completely or in part: for an ingest, its data without the marker.
func (s *store) kill() {
	if !s.p.Up() {
		return
	}
	s.c.result.Counts.Kills++
	s.dying = true
	if world.Chance(s.disk.Rand, 0.3) {
		s.disk.Fail("state-sync", disk.ErrIO)
	}
	for i := range s.busy { // a store that did not start has none
		if s.step.Waits(i) && world.Chance(s.disk.Rand, 0.5) && !s.stalled[s.step.Workers()[i]] {
			_ = s.step.Step(i)
		}
	}
	s.dying = false
	s.busy, s.starts = nil, nil
	s.p.Kill()
	s.disk.Crash()
	if !s.replaced() {
		s.c.checker.Killed(s.id)
	}
}

// pump starts every idle worker that has work. It must be called after every call into the store.
func (s *store) pump() {
	if !s.p.Up() || s.busy == nil { // it may still be starting
		return
	}
	for i, kind := range s.step.Workers() {
		if !s.busy[i] && !s.stands(kind) && s.step.Waits(i) {
			s.busy[i] = true
			s.step.Begin(i)
			s.p.Soon(s.disk.Latency(kind, s.c.w.Now()), func() {
				s.busy[i] = false
				s.ended(s.step.Step(i))
				s.pump()
			})
		}
	}
}

// ended stops a store whose disk has failed, like a real store.
func (s *store) ended(err error) {
	if err == nil || s.dying {
		return
	}
	if older := new(machine.OlderCopyError); errors.As(err, &older) {
		s.c.violate("store %d lost what it has acknowledged: %v", s.id, err)
		return
	}
	s.c.result.Counts.DiskFailures++
	s.c.w.Trace.Tell(world.Disk, s.p, nil, "stops: "+err.Error())
	s.kill()
	if s.rivalry == asking { // the disk failed before the store was running, and the store asks again
		s.disk.Crash()
		s.rivalry = rival
	}
	s.c.w.After(world.Between(s.disk.Rand, 100*time.Millisecond, 3*time.Second), s.start)
}

// Send implements raftstore.Transport. Messages are encoded as on a real connection.
func (s *store) Send(msgs []*raft_serverpb.RaftMessage) {
	if s.c.filter != nil {
		msgs = splitBundles(msgs, s.c.pairLeases)
	}
	for _, m := range msgs {
		b, err := m.Marshal()
		s.c.must(err)
		to := s.c.storeWith(m.ToPeer.StoreId)
		if s.dying || to == nil {
			continue
		}
		if s.c.filter == nil { // only scripts have a filter, and they choose which peer campaigns
			s.noticeLoss(to)
		}
		meant := raftMessages(m)
		for _, one := range meant {
			if !s.replaced() {
				s.c.checker.Sent(s.id, one)
			}
		}
		s.c.w.Trace.Add(world.Message, s.p, b)
		s.c.packets++
		packet := s.c.packets
		if s.c.w.Trace.Telling() {
			s.c.w.Trace.TellMore(world.Message, s.p, to.p, world.Entry{Text: describe(m), Packet: packet})
		}
		if m.Message.GetMsgType() == eraftpb.MessageType_MsgSnapshot {
			s.sendSnapshot(to, m, b, packet)
			continue
		}
		start := s.starts.Number()
		deliver := s.delayed(to, m, func() { s.c.net.Send(s.p, to.p, func() { to.arrive(start, b, packet) }) })
		if s.c.filter == nil || len(meant) == 0 || s.c.filter(s, to, meant[0], deliver) {
			deliver()
		}
	}
}

// arrive delivers a message to the store in its present state. start is the number of the sender's start.
func (s *store) arrive(start uint64, b []byte, packet uint64) {
	m := new(raft_serverpb.RaftMessage)
	s.c.must(m.Unmarshal(b))
	if !s.admits(m.FromPeer.StoreId, start) {
		return
	}
	if s.c.w.Trace.Telling() {
		var from *world.Process
		if sender := s.c.storeWith(m.FromPeer.StoreId); sender != nil {
			from = sender.p
		}
		s.c.w.Trace.TellMore(world.Deliver, s.p, from, world.Entry{Text: describe(m), Packet: packet})
	}
	s.st.Deliver([]*raft_serverpb.RaftMessage{m})
	s.pump()
}

// sendSnapshot also transfers the snapshot's file. The sender always receives the result, because it notices
// the end of the connection.
func (s *store) sendSnapshot(to *store, m *raft_serverpb.RaftMessage, b []byte, packet uint64) {
	meta := m.Message.Snapshot.Metadata
	key := snapfile.Key{RegionID: m.RegionId, Term: meta.Term, Index: meta.Index}
	start := s.starts.Number()
	deliver := disk.Transfer(s.c.net, s.p, to.p,
		func() []byte { return disk.ReadSnapshot(s.opened.Snapshots, key) },
		func(data []byte) bool {
			ok := to.receiveSnapshot(key, m, data)
			if ok {
				s.c.result.Counts.Snapshots++
				to.arrive(start, b, packet)
			}
			return ok
		},
		func(ok bool) {
			s.st.SnapshotSent(m.RegionId, m.ToPeer.Id, ok)
			s.pump()
		})
	if deliver != nil && (s.c.filter == nil || s.c.filter(s, to, m, deliver)) {
		deliver()
	}
}

// receiveSnapshot reports whether the store now has the complete file.
func (s *store) receiveSnapshot(key snapfile.Key, m *raft_serverpb.RaftMessage, data []byte) bool {
	return !s.disk.Refuses && disk.ReceiveSnapshot(s.p, s.c.w.Trace, s.opened.Snapshots, key, m, data)
}

// beat periodically sends the store's heartbeat to the scheduler.
func (s *store) beat() {
	if err := s.starts.RaiseProgress(); err != nil {
		s.ended(err)
		return
	}
	s.c.sched.storeHeartbeat(s, s.step.StoreStats(uint32(s.lives)))
	if k := s.front.kind; k != nil {
		k.check()
	}
	every := 5 * time.Second
	if lost := s.c.cfg.LostAfter; lost > 0 {
		every = min(every, lost/3) // otherwise it would count as lost between two heartbeats
	}
	s.p.After(every, s.beat)
}

// StoreHeartbeat implements raftstore.Scheduler. It does nothing, because beat sends the heartbeats.
func (s *store) StoreHeartbeat(context.Context, *pdpb.StoreStats) error { return nil }

// RegionHeartbeat implements raftstore.Scheduler.
func (s *store) RegionHeartbeat(hb *pdpb.RegionHeartbeatRequest) {
	if !s.replaced() { // its stream has ended
		s.c.sched.regionHeartbeat(s, hb)
	}
}

// answer handles an order of the scheduler.
func (s *store) answer(resp *pdpb.RegionHeartbeatResponse) {
	s.front.obey(resp)
	s.pump()
}

func describe(m *raft_serverpb.RaftMessage) string {
	if m.IsTombstone {
		return fmt.Sprintf("region %d peer %d is gone", m.RegionId, m.ToPeer.GetId())
	}
	if b := bundleIn(m); b.Len() > 0 {
		return fmt.Sprintf("bundle of heartbeats %v and responses %v", b.Heartbeats, b.Responses)
	}
	if own, _ := storemsg.Decode(m); own != nil {
		return fmt.Sprintf("region %d %T from store %d", m.RegionId, own, m.FromPeer.GetStoreId())
	}
	if e := m.ExtraMsg; e != nil {
		return fmt.Sprintf("region %d %s from peer %d", m.RegionId, e.Type, m.FromPeer.GetId())
	}
	r := m.Message
	return fmt.Sprintf("region %d %s term %d index %d log term %d commit %d entries %d reject %t",
		m.RegionId, r.MsgType, r.Term, r.Index, r.LogTerm, r.Commit, len(r.Entries), r.Reject)
}
