// Package registration (internal) defines the information that stores and the scheduler exchange in addition
// to kvproto's messages. A store describes itself when it registers and with each heartbeat. The answers
// describe the cluster, for instance which features it may use.
//
// Both are sent as gRPC metadata.
package registration

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/consistency"
)

// The metadata keys. gRPC encodes values of keys that end in -bin, so these values may be any bytes.
const (
	StoreHeader   = "shoal-store-bin"   // in PutStore, Bootstrap and StoreHeartbeat requests
	ClusterHeader = "shoal-cluster-bin" // in their answers
)

// MinEmptying is the least time for which Cluster.Emptying is set before the cluster gives up its kind of
// data. A gateway reads the cluster more often, so it cannot miss the change. Otherwise its next write would
// have the old kind, and choose that kind again.
const MinEmptying = 7 * time.Second

// Store is a store's description of itself.
type Store struct {
	// Starts contains a number for each start of the store's data directory, the latest last. Each number is
	// above the one before by a random amount. A copy of a directory has the same numbers as the original from
	// before the copy, but no later ones.
	Starts []uint64 `json:"boots,omitempty"`
	// Forgotten is the latest of the directory's numbers that Starts omits.
	Forgotten uint64 `json:"forgotten,omitempty"`
	// Progress increases while the directory is written to. A directory with a lower value than the scheduler
	// knows is an older copy.
	Progress uint64 `json:"progress,omitempty"`
	// Level is the newest feature level that the store's build knows; see proto/feature.
	Level uint32 `json:"level,omitempty"`
	// Release is the name of the build's release. It is empty in the records of releases before 0.4.0.
	Release string `json:"release,omitempty"`
	// CertificateEnds is when the store's certificate expires, in seconds since 1970; 0 unless that is near.
	CertificateEnds int64 `json:"certificate_ends,omitempty"`
	// DamagedBlob names a damaged file that keeps the store from freeing deleted large values.
	DamagedBlob string `json:"damaged_blob,omitempty"`
	// LacksMemory is true if the store has been at its memory limit for seconds, and rejects requests.
	LacksMemory bool `json:"lacks_memory,omitempty"`
	Condition
	// RegionMaxSize and RegionMaxKeys are the limits above which the store splits a region.
	RegionMaxSize uint64 `json:"region_max_size,omitempty"`
	RegionMaxKeys uint64 `json:"region_max_keys,omitempty"`
	// Encryption describes the encryption of the store's files; nil if it has never encrypted any.
	Encryption *Encryption `json:"encryption,omitempty"`
	// ExpiredLockOwner is the start timestamp of a transaction whose expired lock keeps blocking others, or 0.
	ExpiredLockOwner uint64 `json:"expired_lock_owner,omitempty"`
	// TTL is true if the store keeps raw values with their expiry.
	TTL bool `json:"ttl,omitempty"`
	// Claims is the kind of data that the store is about to serve, in a registration. It becomes the cluster's
	// kind if the cluster has none yet.
	Claims Data `json:"claims,omitempty"`
	// SafePoint is the highest txn safe point that the store knows: it rejects reads below it.
	SafePoint uint64 `json:"safe_point,omitempty"`
	// Emptied is the latest Cluster.Emptying for which the store has found that it serves nothing and has no
	// data, or the latest Cluster.Reserving for which it has no keys of keyspaces. Full is the latest of either
	// for which it still had such data.
	Emptied uint64 `json:"emptied,omitempty"`
	Full    uint64 `json:"full,omitempty"`
	// Reserves is the latest Cluster.Reserving for which the store rejects writes of the reserved keys.
	Reserves uint64 `json:"reserves,omitempty"`
	// FullIn describes, for the administrator, where the data is for which Full was set.
	FullIn string `json:"full_in,omitempty"`
	// Labels are the labels of the store's configuration at its last registration, by name. Only the scheduler
	// sets them: it removes those that are no longer in the configuration, and keeps those of administrators.
	Labels map[string]string `json:"labels,omitempty"`
	// Differences are the replicas on this store that differ from others, or did so recently.
	Differences []consistency.Difference `json:"differences,omitempty"`
	// Feeds are the clients that receive changes from this store, those that are furthest behind first. Those
	// beyond MaxFeeds are omitted.
	Feeds []Feed `json:"feeds,omitempty"`
	// Members are the names that the store takes for those of the cluster's members, that of its own certificate
	// first. Refusals are the requests that no grant allows.
	Members  []string         `json:"members,omitempty"`
	Refusals []access.Refusal `json:"refusals,omitempty"`
	// Grants is the fingerprint of the grants that the store follows.
	Grants string `json:"grants,omitempty"`
	// Safeguards is nil until the store has reported in this term.
	Safeguards *Safeguards `json:"safeguards,omitempty"`
	// Archived are the keyspaces that are being deleted, and whose requests the store rejects. Purged are those
	// of which it has no keys either. A keyspace is in only one of the lists.
	Archived []uint32 `json:"archived,omitempty"`
	Purged   []uint32 `json:"purged,omitempty"`
	// CannotErase is true if the store's engine cannot remove the data of deleted keyspaces from its files.
	CannotErase bool `json:"cannot_erase,omitempty"`
	// Activity is nil until the store serves.
	Activity *Activity `json:"activity,omitempty"`
	// CatchingUp is true from the store's start until it has caught up (caught_up.go).
	CatchingUp bool `json:"catching_up,omitempty"`
	// ReplacedBy is the store that has joined with an empty directory at this store's address, or 0. Only the
	// scheduler sets it, so the next description from the store itself clears it.
	ReplacedBy uint64 `json:"replaced_by,omitempty"`
	// Gone are the holders that this start did not find at their addresses. Unreachable are those whose
	// addresses it could not reach.
	Gone        []Holder `json:"gone,omitempty"`
	Unreachable []Holder `json:"unreachable,omitempty"`
}

// Start returns the number of the store's current start; 0 if it reports none.
func (s *Store) Start() uint64 {
	if len(s.Starts) == 0 {
		return 0
	}
	return s.Starts[len(s.Starts)-1]
}

// Knows reports whether the directory has had this start. A copy of the directory does not know the
// original's later starts, because their numbers are above Forgotten.
func (s *Store) Knows(start uint64) bool {
	return start <= s.Forgotten || slices.Contains(s.Starts, start)
}

// Cluster is the information that the scheduler sends to every store.
type Cluster struct {
	// Known is the lowest Level of all stores. Some stores would not understand a message or log entry of a
	// higher level.
	Known uint32 `json:"known,omitempty"`
	// Finished is the level up to which an administrator has finished the cluster's upgrade. No store below it
	// can come back, so stores may write data that earlier builds cannot read.
	Finished uint32 `json:"finished,omitempty"`
	// Data is the kind of data that the cluster holds. It is empty until a client has used the cluster.
	Data Data `json:"data,omitempty"`
	// Emptying is not 0 while the cluster gives up its kind of data, and identifies the attempt. No store serves
	// any data then.
	Emptying uint64 `json:"emptying,omitempty"`
	// Reserving is not 0 while a cluster with transactions changes to one with keyspaces, and identifies the
	// attempt. Reserved is set once all stores reject writes of the keys that will belong to keyspaces.
	Reserving uint64 `json:"reserving,omitempty"`
	Reserved  bool   `json:"reserved,omitempty"`
	// TxnSafePoint is the timestamp below which stores reject reads and locks. Versions that only readers below
	// GCSafePoint need may be deleted: every store rejects these readers.
	TxnSafePoint uint64 `json:"txn_safe_point,omitempty"`
	GCSafePoint  uint64 `json:"gc_safe_point,omitempty"`
	// Held has the keyspaces whose consumers need versions below the safe points. HeldHeard is set once every
	// store knows it.
	Held      Held `json:"held,omitempty"`
	HeldHeard bool `json:"held_heard,omitempty"`
	// Timestamp is not below any timestamp that was allocated before this answer.
	Timestamp uint64 `json:"timestamp,omitempty"`
	// IDBound and TimeBound are the saved bounds of ids and of timestamps, the latter in milliseconds since
	// 1970: the schedulers have allocated nothing above them before this answer.
	IDBound   uint64 `json:"id_bound,omitempty"`
	TimeBound uint64 `json:"time_bound,omitempty"`
	// Keyspaces are those that an administrator has created. Stores reject reads and writes of disabled ones.
	Keyspaces []Keyspace `json:"keyspaces,omitempty"`
	// DeletedKeyspaces only grows. Stores read it through Deleted.
	DeletedKeyspaces KeyspaceIDs `json:"deleted_keyspaces,omitempty"`
	// Access has the grants of certificates and the revoked keys, if there are any.
	Access *access.Table `json:"access,omitempty"`
	// Fence is nil if the cluster has never had one.
	Fence *Fence `json:"fence,omitempty"`
	// Collector is the process that runs gc: SchedulerCollects, or the address of a client.
	Collector string `json:"collector,omitempty"`
	// CatchUp is set only in the answers to the heartbeats of a store that is catching up.
	CatchUp *CatchUp `json:"catch_up,omitempty"`
}

// AccessRules returns the rules by which a store or a scheduler decides about requests, or nil if nothing is
// checked.
func (c *Cluster) AccessRules() *access.Rules {
	if c.Access == nil {
		return nil
	}
	var names map[uint32]string
	if c.Data == KeyspaceData {
		names = make(map[uint32]string, len(c.Keyspaces))
		for _, k := range c.Keyspaces {
			names[k.ID] = k.Name
		}
	}
	return c.Access.Rules(names)
}

// SchedulerCollects and UnknownClient are the values of Cluster.Collector that are no addresses.
const (
	SchedulerCollects = "scheduler"
	UnknownClient     = "unknown client"
)

// Encode returns the value of a header.
func Encode[T Store | Cluster | Holder | Seeker](v T) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // only numbers, booleans and strings, which always encode
	}
	return string(b)
}

// maxStoreHeader is the size in bytes above which a store's description omits what it reports only for
// administrators. A header that the scheduler refuses would cut the store off, also from revoked grants.
const maxStoreHeader = 32 << 10

// Header returns the value of StoreHeader.
func (s Store) Header() string {
	for _, shorten := range []func(){
		func() {},
		func() {
			s.Refusals = slices.DeleteFunc(slices.Clone(s.Refusals), func(r access.Refusal) bool { return !r.AsMember })
		},
		func() { s.Feeds = nil },
		func() { s.Activity = s.Activity.withFewerKeys() },
		func() { s.Activity = nil },
		func() { s.Load.Busiest = nil },
		func() { s.Differences = s.Differences[:min(len(s.Differences), 10)] },
	} {
		shorten()
		if text := Encode(s); len(text) <= maxStoreHeader {
			return text
		}
	}
	s.Refusals, s.Differences, s.FullIn = nil, nil, ""
	return Encode(s)
}

// Decode parses the values of a header. Without a value, it returns a zero T.
func Decode[T Store | Cluster | Holder | Seeker](values []string) (v T, err error) {
	if len(values) == 0 {
		return v, nil
	}
	err = json.Unmarshal([]byte(values[0]), &v)
	return v, errors.Annotatef(err, "cannot read the metadata %q", values[0])
}
