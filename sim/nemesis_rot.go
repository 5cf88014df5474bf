package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/disk"
	"github.com/shoal-kv/shoal/sim/world"
)

// A value of one replica changes on its disk, and no checksum shows it. Reads return the wrong value. The
// next comparison of the replicas must find the replica, and its data must be replaced by that of the
// majority (kv/raftstore/machine/op_heal.go).
//
// Only the padding of a value changes. So clients recognise the value (legible), except where they swap
// values, which are compared as a whole: such keys are spared. There is one changed value at a time, because
// two in one region could leave no majority.

func rotNemeses() []nemesis {
	return []nemesis{{name: "rot", every: 2 * time.Second, draw: drawMember, do: doRot, aimed: true}}
}

const (
	// rotPadding is the least padding of values that may change, and compareEvery the interval of comparisons.
	rotPadding   = 10
	compareEvery = 10 * time.Second
)

// rot is the value that was changed last.
type rot struct {
	spoilt disk.Rot
	key    []byte
	// compared are the regions whose leaders have started a comparison in parts since the value changed.
	compared map[uint64]bool
	// healing are the replicas that are being rebuilt because of such a comparison, by store and region.
	healing map[[2]uint64]bool
	// undecided is the last region of which a store has reported that its replicas have no majority.
	undecided uint64
}

// rots reports whether this run may corrupt values silently. It needs raw values, whose stored form the fault
// knows.
func (c *Config) rots() bool {
	return c.Faults["rot"] > 0 && !c.Txn
}

// padding returns the number of additional bytes in each value.
func (c *Config) padding() int {
	if c.rots() {
		return max(c.Padding, rotPadding)
	}
	return c.Padding
}

func doRot(c *Cluster, s Step) (func(), bool) {
	v, _ := c.leadership([]byte(s.Key))
	if !c.cfg.rots() || v == nil || len(v.Region.Peers) < 3 || region.IsJoint(v.Region) || c.rotten() != "" {
		return nil, false
	}
	at := c.storeWith(c.pick(v, s).StoreId)
	if at == nil || !at.runs() {
		return nil, false
	}
	for _, key := range c.storedKeys(v.Region) {
		if c.cfg.swapped(key) {
			continue
		}
		if changed := at.changeValue(key); changed {
			return nil, true
		}
	}
	return nil, false
}

// changeValue changes the value of a key on the store's disk, and reports whether it has. Earlier comparisons
// cannot have seen this change, so the rebuilds that follow from them may copy it, as any snapshot may.
func (s *store) changeValue(key []byte) bool {
	changed := s.disk.Rot(key)
	if changed {
		s.c.rot.key = key
		clear(s.c.rot.compared)
		clear(s.c.rot.healing)
	}
	return changed
}

// rotten describes a corrupted value that some replicas have and others do not. A value that all replicas
// have does not count: they received it in snapshots from the same disk, and no comparison can detect it.
func (c *Cluster) rotten() string {
	if c.rot.key == nil {
		return ""
	}
	v, _ := c.leadership(c.rot.key)
	if v == nil {
		return "the region with a changed value has no leader"
	}
	if n, of := c.rottenReplicas(v); n > 0 && n < of {
		return fmt.Sprintf("%d of %d replicas of region %d have a changed value at %q", n, of, v.Region.Id, c.rot.key)
	}
	return ""
}

// tied reports whether the replicas without the changed value are no majority with two witnesses, and a store
// has reported that. Snapshots have then replaced some replicas before a comparison could end. Only an
// administrator can decide which ones are right.
func (c *Cluster) tied() bool {
	if c.rot.undecided == 0 {
		return false
	}
	v, _ := c.leadership(c.rot.key)
	if v == nil || v.Region.Id != c.rot.undecided {
		return false
	}
	witnesses := 0
	for _, p := range v.Region.Peers {
		if s := c.storeWith(p.StoreId); s != nil && !s.disk.Rotten(c.rot.key) && !s.hasCopy(v.Region.Id) {
			witnesses++
		}
	}
	n, of := c.rottenReplicas(v)
	return 2*n >= of || witnesses < 2
}

// hasCopy reports whether the store's replica of a region is a copy that no comparison has confirmed.
func (s *store) hasCopy(regionID uint64) bool {
	snap := s.disk.State.NewSnapshot()
	defer func() { _ = snap.Close() }()
	doubts, _ := apply.ReadDoubts(snap, regionID) // a failed disk has none
	return doubts.CopiedAt > 0
}

// rottenReplicas returns the number of a region's replicas with the changed value, and of all its replicas.
func (c *Cluster) rottenReplicas(v *machine.RegionView) (n, of int) {
	for _, p := range v.Region.Peers {
		if s := c.storeWith(p.StoreId); s != nil && s.disk.Rotten(c.rot.key) {
			n++
		}
	}
	return n, len(v.Region.Peers)
}

// stopComparisons waits until no replica has a changed value, and then ends the regular comparisons, as an
// administrator can. Otherwise some region would always have an entry that is not applied everywhere.
func (c *Cluster) stopComparisons(deadline world.Time) {
	if !c.cfg.rots() {
		return
	}
	for what := c.rotten(); what != "" && !c.tied() && !c.w.Halted(); what = c.rotten() {
		if c.w.Now() >= deadline {
			c.violate("%s after healing %s", recovery, what)
			return
		}
		c.w.RunUntil(c.w.Now() + world.Time(100*time.Millisecond))
	}
	for _, s := range c.stores {
		if s.p.Up() {
			s.running.HashTicks = 0
			s.st.Configure(raftstore.Settings{Machine: s.running})
			s.pump()
		}
	}
}

// watchComparisons records the comparisons in parts that a store's messages start.
func (s *store) watchComparisons(r *machine.Effects) {
	if s.c.rot.key == nil {
		return
	}
	for _, m := range r.Send {
		own, _ := storemsg.Decode(m)
		if h, ok := own.(storemsg.Healing); ok && h.Step == storemsg.HashInParts {
			s.c.rot.compared[m.RegionId] = true
		}
	}
}

// watchHealing checks that a replica is not rebuilt from one that was wrong itself when they were compared.
func (s *store) watchHealing(r *machine.ReportHealing) {
	at := [2]uint64{s.id, r.RegionID}
	healing := s.c.rot.healing[at]
	s.c.rot.healing[at] = r.Outcome == consistency.Rebuilding && s.c.rot.compared[r.RegionID]
	if r.Outcome == consistency.NoMajority {
		s.c.rot.undecided = r.RegionID
	}
	v := s.st.View(r.RegionID)
	if !healing || r.Outcome != consistency.Rebuilt || v == nil || s.c.rot.key == nil ||
		!region.Contains(v.Region, s.c.rot.key) || !s.disk.Rotten(s.c.rot.key) {
		return
	}
	s.c.violate("store %d has rebuilt region %d with a changed value, which only one disk and its copies had", s.id,
		r.RegionID)
}

// swapped reports whether clients swap the values of a stored key. The first eight bytes of a key do not
// change in its stored form.
func (c *Config) swapped(key []byte) bool {
	at := 2
	if c.Keyspaces {
		at += len(keyspace.Prefix(keyspace.Raw, keyspace.Default))
	}
	return len(key) > at && (key[at]-'0')%2 == 0
}

// legible returns a value that a client has read, without a change of its padding.
func legible(value []byte) string {
	return strings.ReplaceAll(string(value), string(disk.RotMark), ".")
}
