package sim

import (
	"time"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	control "github.com/shoal-kv/shoal/scheduler/machine"
)

// A rolling upgrade takes place together with other faults. The stores begin with an earlier build, which is
// the present one without the features and messages of later levels. They are restarted with the latest build
// one after the other, and some return to the earlier build. When all stores have the latest build, the
// upgrade is finished, and none can return. An earlier build must never find unknown entries or data.

// previousLevel is the feature level of release 0.6.0.
const previousLevel = 8

func upgradeNemeses() []nemesis {
	return []nemesis{{name: "upgrade", every: 2 * time.Second, draw: drawUpgrade, do: doUpgrade}}
}

// firstLevel returns the level of the stores' build at the beginning of the run. An upgrade begins at the
// first release, unless the clients need transactions or keyspaces.
func (c *Config) firstLevel() uint32 {
	switch {
	case c.Faults["upgrade"] == 0:
		return feature.Latest
	case c.Txn || c.Keyspaces:
		return previousLevel
	}
	return 0
}

func drawUpgrade(d *draft) Step {
	return Step{
		How: pick(d.rng, "raise", "raise", "raise", "raise", "raise", "lower", "lower", "finish"),
		Who: d.stores(1), For: d.between(20*time.Millisecond, 2*time.Second),
	}
}

func doUpgrade(c *Cluster, step Step) (func(), bool) {
	if step.How == "finish" {
		return nil, c.finishUpgrade()
	}
	for _, s := range c.whoStores(step) {
		switch {
		case step.How == "raise":
			return c.rebuild(s, feature.Latest)
		case c.finishing:
			c.refuses(s)
			return nil, true
		default:
			return c.rebuild(s, c.cfg.firstLevel())
		}
	}
	return nil, false
}

// rebuild restarts a store with a build of that level. If the store already has it, rebuild restarts the next
// store without it.
func (c *Cluster) rebuild(s *store, level uint32) (func(), bool) {
	for range c.stores {
		if s.level != level {
			break
		}
		s = c.stores[s.p.ID%len(c.stores)]
	}
	if s.level == level {
		return nil, false
	}
	wasUp := s.p.Up()
	s.kill() // its last steps are still those of the former build
	s.level = level
	if !wasUp {
		return nil, true
	}
	return s.start, true
}

// finishUpgrade finishes the upgrade, as an administrator would, when all stores have the latest build.
func (c *Cluster) finishUpgrade() bool {
	for _, s := range c.stores {
		if s.level < feature.Latest {
			return false
		}
	}
	c.finishing = true // the upgrade may be finished, whatever the answer is
	c.sched.client(c.sched.founder).call(attemptBy, func(t *schedulerTerm, answer func(any)) {
		t.change(func(control.Now) (*control.Save, error) { return t.m.FinishUpgrade(nil) }, func(err error) {
			if err != nil {
				t.answer(nil, err, answer)
				return
			}
			answer(true) // not an allocation: a finished upgrade stays finished, even if a deposed leader reports it
		})
	}, func(any) {})
	return true
}

// refuses tries to register an earlier build of a store after the schedulers were asked to finish the
// upgrade. This may succeed only if the upgrade is not finished.
func (c *Cluster) refuses(s *store) {
	meta, level := s.meta(), c.cfg.firstLevel()
	c.sched.client(c.sched.founder).call(attemptBy, func(t *schedulerTerm, answer func(any)) {
		finished := t.m.ClusterLevel().Finished
		_, err := t.m.PutStore(meta, registration.Store{Level: level}, t.moment()) // the result is not saved
		if finished > level && err == nil {
			c.violate("store %d of level %d may register in a cluster whose upgrade to level %d is finished",
				meta.Id, level, finished)
		}
		answer(true)
	}, func(any) {})
}

// opens checks that the store's build can read its data.
func (s *store) opens() error {
	needed, err := datadir.Directory{DataEngine: s.opened.Data}.Level()
	if err == nil && needed > s.level {
		s.c.violate("store %d of level %d finds data that need level %d", s.id, s.level, needed)
	}
	return err
}

// hears processes the scheduler's answer, which a build of level 0 ignores. The store may not be running,
// because the answer may be the permission to start.
func (s *store) hears(c registration.Cluster) {
	s.safePoint, s.cluster = max(s.safePoint, c.TxnSafePoint), c
	if s.front != nil {
		s.front.gate.Restrictions.Hear(&c)
	}
	if s.p.Up() {
		s.schedulerSeenAt = machine.Instant(s.p.Monotonic())
	}
	if s.level > 0 && s.p.Up() {
		s.hearsTime(c.Timestamp)
		s.st.ClusterLevel(c)
		if k := s.front.kind; k != nil {
			k.hear(c)
		}
		s.pump()
	}
}

// understands reports whether the store's build knows the kind of a message. It ignores all other messages.
func (s *store) understands(m *raft_serverpb.RaftMessage) bool {
	needs, known := machine.MessageNeeds(m)
	return known && needs.Level <= s.level
}

// knownFields returns a message with only those fields that the store's build writes or reads.
func (s *store) knownFields(m *raft_serverpb.RaftMessage) *raft_serverpb.RaftMessage {
	if s.level == 0 {
		return released(m)
	}
	return m
}

// released returns a message with only those fields that release 0.1.0 sets and reads. It is the only list
// of later fields that need no feature: if a build ignores them, it loses nothing that others rely on.
func released(m *raft_serverpb.RaftMessage) *raft_serverpb.RaftMessage {
	own := *m
	// DiskUsage is the disk usage of the sender. Without it, a store sends data to a full store, which drops the
	// data, and raft repeats it.
	own.DiskUsage = disk_usage.DiskUsage_Normal
	if m.Message != nil {
		raft := *m.Message
		switch raft.MsgType {
		case eraftpb.MessageType_MsgAppend:
			// This mark means that a full store must accept the append. Without it the store rejects data, like that
			// release.
			own.ExtraCtx = nil
		case eraftpb.MessageType_MsgHeartbeat:
			// This is the start time of the heartbeat round, after its number. Followers of every build return the
			// context unchanged.
			raft.Context = raft.Context[:min(len(raft.Context), 8)]
		case eraftpb.MessageType_MsgHeartbeatResponse:
			// This is how long the sender holds its vote. Without it the leader has no lease, and asks a majority for
			// each read.
			raft.Index = 0
			// This is the stalled part of the sender. Without it a leader may try to transfer its leadership there,
			// and continues after an election timeout.
			raft.Priority = 0
		}
		own.Message = &raft
	}
	return &own
}

// watchLevel checks that the store's build can read what it writes to its log, and knows the kinds of the
// messages that it sends.
func (s *store) watchLevel(r *machine.Effects) {
	if s.level == feature.Latest {
		return
	}
	for _, m := range r.Send {
		if !s.understands(m) {
			s.c.violate("store %d of level %d sends a message that is too new for it: %s", s.id, s.level, describe(m))
		}
	}
	for i := range r.Write {
		for _, e := range r.Write[i].Entries {
			_, payload, err := apply.PayloadOf(&e)
			s.c.must(err)
			s.c.must(entry.Decode(payload, func(c entry.Part) error {
				if needs, _ := c.Kind.Needs(); needs.Level > s.level {
					s.c.violate("store %d of level %d has a %s of level %d in its log", s.id, s.level, c.Kind, needs.Level)
				}
				return nil
			}))
		}
	}
}
