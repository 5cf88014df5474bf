package machine

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/registration"
)

// selfPrefix is the durable prefix of stores' descriptions of themselves, in addition to metapb.Store. Each
// store has one record. In key order the descriptions come after
// the stores.
const selfPrefix = "raft/self/"

func selfKey(id uint64) string { return fmt.Sprintf("%s%020d", selfPrefix, id) }

// described merges a store's new description into the known one. A store's TTL mode never changes. Fields
// that only decide whether the store may start are dropped: a directory whose starts fail for days has more
// numbers than fit into a record.
func described(known, self registration.Store) registration.Store {
	self.Gone, self.Unreachable, self.Forgotten, self.Claims = nil, nil, 0, ""
	self.Activity = nil // it belongs to the history, and must not reach etcd
	self.Starts = self.Starts[max(0, len(self.Starts)-1):]
	self.TTL = self.TTL || known.TTL
	self.SafePoint = max(self.SafePoint, known.SafePoint)
	if self.Labels == nil {
		self.Labels = known.Labels
	}
	if len(self.Starts) == 0 {
		self.Starts, self.Progress = known.Starts, known.Progress
	}
	return self
}

// progressSaved is the growth of a store's progress that justifies a write: a minute of heartbeats.
const progressSaved = 6

// sameSelf reports whether b has no new information compared with a, apart from a little progress.
func sameSelf(a, b registration.Store) bool {
	return slices.Equal(a.Starts, b.Starts) && a.Level == b.Level && a.Release == b.Release && a.TTL == b.TTL &&
		a.Progress/progressSaved == b.Progress/progressSaved && maps.Equal(a.Labels, b.Labels) &&
		a.ReplacedBy == b.ReplacedBy
}

// describe saves a store's description of itself; it returns nil if nothing is new.
func (t *Term) describe(id uint64, self registration.Store) *Save {
	known := t.Cluster.Store(id).Self
	self = described(known, self)
	if sameSelf(known, self) {
		t.takeSelf(id, self)
		return nil
	}
	return &Save{Ops: []Op{selfOp(id, self)}, take: func(time.Time) { t.takeSelf(id, self) }}
}

func (t *Term) takeSelf(id uint64, self registration.Store) {
	t.Cluster.DescribeStore(id, self)
}

func selfOp(id uint64, self registration.Store) Op {
	self.Differences, self.Feeds, self.Members, self.Refusals = nil, nil, nil, nil // each heartbeat has them
	self.Grants, self.Safeguards, self.Archived, self.Purged = "", nil, nil, nil
	self.LacksMemory, self.Stuck = false, false
	self.FullIn, self.Load = "", registration.Load{} // they have users' keys
	return Op{selfKey(id), []byte(registration.Encode(self))}
}

// unmarked moves the label for the TTL mode from the store into self, because the view has only the labels
// that administrators set.
func unmarked(store *metapb.Store, self registration.Store) (*metapb.Store, registration.Store) {
	self.TTL = self.TTL || registration.MarkedTTL(store)
	return registration.MarkTTL(store, false), self
}

// storeOp saves a store's meta with the TTL label, because a store of the first release's data has no
// description until it registers.
func storeOp(store *metapb.Store, self registration.Store) Op {
	return Op{storeKey(store.Id), mustMarshal(registration.MarkTTL(store, self.TTL))}
}

func (l *Loader) takeStore(value []byte) error {
	s := new(metapb.Store)
	if err := s.Unmarshal(value); err != nil {
		return err
	}
	store, self := unmarked(s, registration.Store{})
	l.picture.PutStore(store, l.now)
	l.picture.DescribeStore(store.Id, self)
	return nil
}

func (l *Loader) takeSelf(key string, value []byte) error {
	var id uint64
	var self registration.Store
	if _, err := fmt.Sscanf(key, selfPrefix+"%d", &id); err != nil {
		return err
	}
	if err := json.Unmarshal(value, &self); err != nil {
		return err
	}
	if s := l.picture.Store(id); s != nil { // otherwise the store was removed, and this record is a leftover
		l.picture.DescribeStore(id, described(s.Self, self))
	}
	return nil
}
