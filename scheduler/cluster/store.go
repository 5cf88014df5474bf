package cluster

import (
	"fmt"
	"strings"
	"time"

	"github.com/coreos/go-semver/semver"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/registration"
)

const (
	// DisconnectedAfter is the time of silence after which a store counts as disconnected.
	DisconnectedAfter = 20 * time.Second
	// DownAfter is the default time of silence after which a store counts as down.
	DownAfter = 30 * time.Minute
	// baseVersion is the version of a store that reports none.
	baseVersion = "1.0.0"
)

// State determines how a store can be used.
type State uint8

// The states of a store. The first three depend on its last heartbeat, the last two on its meta.
const (
	Up State = iota + 1
	Disconnected
	Down
	Offline
	Tombstone
)

// String returns the state's name as in PD.
func (s State) String() string {
	return [...]string{
		Up: "Up", Disconnected: "Disconnected", Down: "Down", Offline: "Offline", Tombstone: "Tombstone",
	}[s]
}

// StoreStats is a store's report; sizes are in bytes.
type StoreStats struct {
	Capacity, Available, UsedSize uint64
	RegionCount                   uint32
	StartTime                     uint32 // seconds of unix time
	SendingSnapshots              uint32
	ReceivingSnapshots            uint32
	ApplyingSnapshots             uint32
	IsBusy                        bool
	// IsStopping is true if the store is about to stop, and transfers the leadership of its regions.
	IsStopping bool
	// SlowScore goes from 1 for a healthy store to 100 for a very slow one; 0 if the store does not report it.
	SlowScore uint64
	// CPU is the percentage of its cores that the store uses; 0 if it does not report it.
	CPU uint64
	// Read and Write are the store's own counts of its traffic.
	Read, Write Rate
}

// Tuning contains an administrator's settings for one store.
type Tuning struct {
	LeaderWeight float64 `json:"leader-weight"`
	RegionWeight float64 `json:"region-weight"`
	// AddPeer and RemovePeer are the numbers of peers per minute that may be added and removed; 0 means the
	// setting for all stores.
	AddPeer    float64 `json:"add-peer"`
	RemovePeer float64 `json:"remove-peer"`
}

// DefaultTuning returns the settings of a store for which an administrator has set none.
func DefaultTuning() Tuning { return Tuning{LeaderWeight: 1, RegionWeight: 1} }

// Store is the known state of one store. It is immutable.
type Store struct {
	Meta  *metapb.Store
	Stats StoreStats
	// Known is the time at which this term learned of the store. Heard is the time of its last heartbeat in this
	// term, or zero. Both are from the monotonic clock.
	Known, Heard time.Time
	// Started is when the store's process started, on the monotonic clock. It is computed at the first heartbeat
	// of this start, so that a step of a clock does not change it.
	Started time.Time
	// LastHeartbeat is the wall time of the last heartbeat, for display.
	LastHeartbeat time.Time
	Tuning        Tuning
	// Self is the store's description of itself, in addition to Meta.
	Self      registration.Store
	downAfter time.Duration
}

// ID returns the store's id.
func (s *Store) ID() uint64 { return s.Meta.Id }

// Release returns the name of the store's release, or an empty string if it is unknown.
func (s *Store) Release() string { return s.Self.Release }

// Labels returns the store's labels; none for an unknown store.
func (s *Store) Labels() []*metapb.StoreLabel {
	if s == nil {
		return nil
	}
	return s.Meta.Labels
}

// Label returns the value of one of the store's labels; empty if it has no such label.
func (s *Store) Label(key string) string {
	for _, l := range s.Meta.Labels {
		if strings.EqualFold(l.Key, key) {
			return l.Value
		}
	}
	return ""
}

// Used returns the part of the store's capacity that is not available, from 0 to 1; 0 if the capacity is
// unknown.
func (s *Store) Used() float64 {
	if s.Stats.Capacity == 0 || s.Stats.Available > s.Stats.Capacity {
		return 0
	}
	return 1 - float64(s.Stats.Available)/float64(s.Stats.Capacity)
}

// Full reports whether the store rejects writes because its disk is full. The store reports its reserved
// space as not available.
func (s *Store) Full() bool { return s.Stats.Capacity > 0 && s.Stats.Available == 0 }

// MayComeBack reports whether the store may report again after a silence: it was neither removed nor marked
// as destroyed.
func (s *Store) MayComeBack() bool {
	return s.Meta.State != metapb.StoreState_Tombstone && !s.Meta.PhysicallyDestroyed
}

// Replaced reports whether an empty store has taken this store's address, and this store has not reported
// since. It then counts as down without a waiting time.
func (s *Store) Replaced() bool { return s.Self.ReplacedBy != 0 }

// State returns the store's state at time now. A store is not Up until it has sent a heartbeat in this term,
// because nothing shows that it is alive.
func (s *Store) State(now time.Time) State {
	switch s.Meta.State {
	case metapb.StoreState_Offline:
		return Offline
	case metapb.StoreState_Tombstone:
		return Tombstone
	}
	switch silent := s.Silence(now); {
	case silent > s.downAfter || s.Replaced():
		return Down
	case silent > DisconnectedAfter || s.Heard.IsZero():
		return Disconnected
	}
	return Up
}

// Silence returns the time since the last heartbeat or, if there was none in this term, since this term
// learned of the store.
func (s *Store) Silence(now time.Time) time.Duration { return now.Sub(s.LastSign()) }

// LastSign returns the time of the last heartbeat, or the time at which this term learned of the store.
func (s *Store) LastSign() time.Time {
	if s.Heard.IsZero() {
		return s.Known
	}
	return s.Heard
}

// Silent reports whether a store does not report, so that nothing may rely on its replicas. Unlike State, it
// also recognizes a dead store that is being drained, and it gives every store time to report to a new term.
func (s *Store) Silent(now time.Time) bool {
	return s.Meta.State == metapb.StoreState_Tombstone || s.Replaced() || s.Silence(now) > DisconnectedAfter
}

// CheckStore returns the reason why a store may not register with this description at time now. Possible
// reasons: it has no id or address, it is a tombstone, another process holds its id or address (start.go), or
// its version is too old. A known store may come back with another address.
func (p *Cluster) CheckStore(meta *metapb.Store, self registration.Store, now time.Time) error {
	if meta.GetId() == 0 {
		return errors.Errorf("invalid put store %v", meta)
	}
	if meta.Address == "" {
		return errors.Errorf("store %d has no address", meta.Id)
	}
	if old := p.stores[meta.Id]; old != nil && old.Meta.State == metapb.StoreState_Tombstone {
		return &TombstoneError{Store: old.Meta}
	}
	for _, other := range p.Stores() {
		if other.Meta.Id == meta.Id || other.Meta.State == metapb.StoreState_Tombstone || other.Meta.PhysicallyDestroyed {
			continue
		}
		if other.Meta.Address == meta.Address && !other.hasLeftAddress(&self, now) {
			cause := errors.Errorf("duplicated store address: %v, already registered by %v", meta, other.Meta)
			return &registration.HeldError{Holder: other.holder(), Cause: cause}
		}
	}
	if err := p.checkStart(meta, &self, now); err != nil {
		return err
	}
	version, err := parseVersion(meta.Version)
	if err != nil {
		return err
	}
	oldest, err := p.oldestVersion()
	if err != nil || oldest == nil {
		return err
	}
	if !oldest.LessThan(version) && (oldest.Major != version.Major || oldest.Minor != version.Minor) {
		return errors.Errorf("version should compatible with version  %s, got %s", oldest, version)
	}
	return nil
}

// TombstoneError means that a store was permanently removed: its id must not be used again.
type TombstoneError struct{ Store *metapb.Store }

// Error describes the removed store.
func (e *TombstoneError) Error() string { return fmt.Sprintf("store is tombstone: %v", e.Store) }

// Version returns the cluster's version, which is that of its oldest store, because features must work on
// every store. It is empty while there is no store.
func (p *Cluster) Version() string {
	oldest, err := p.oldestVersion()
	if err != nil || oldest == nil {
		return ""
	}
	return oldest.String()
}

func (p *Cluster) oldestVersion() (*semver.Version, error) {
	var oldest *semver.Version
	for _, s := range p.Stores() {
		if s.Meta.State == metapb.StoreState_Tombstone {
			continue
		}
		v, err := parseVersion(s.Meta.Version)
		if err != nil {
			return nil, err
		}
		if oldest == nil || v.LessThan(*oldest) {
			oldest = &v
		}
	}
	return oldest, nil
}

func parseVersion(s string) (semver.Version, error) {
	if s == "" {
		s = baseVersion
	}
	if s[0] == 'v' {
		s = s[1:]
	}
	v, err := semver.NewVersion(s)
	if err != nil {
		return semver.Version{}, errors.Annotatef(err, "store version %q must look like 8.5.0", s)
	}
	return *v, nil
}
