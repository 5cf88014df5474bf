// Package api (internal) declares the JSON of the scheduler's HTTP API, for the server (scheduler/httpapi)
// and for its clients. The API has the routes and fields of PD's, so that PD's tools work with Shoal. Paths
// below OwnPrefix are Shoal's own. Where PD's API says scheduler, Shoal says balancer.
//
// An error has a status other than 200, and a JSON string with the reason.
package api

import (
	"encoding/hex"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
)

const (
	Prefix    = "/pd/api/v1"
	OwnPrefix = "/shoal/api/v1"
)

// PDVersion is the version of PD whose API the scheduler serves. Tools derive from it which requests they can
// send. It belongs to the version of TiKV with which the stores register.
const PDVersion = "v8.5.0"

// Key is a key of the store, in upper-case hexadecimal digits.
type Key []byte

// MarshalText implements encoding.TextMarshaler.
func (k Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (k *Key) UnmarshalText(text []byte) error {
	key, err := hex.DecodeString(string(text))
	*k = key
	return err
}

// String returns the digits.
func (k Key) String() string { return strings.ToUpper(hex.EncodeToString(k)) }

// Status describes one scheduler.
type Status struct {
	BuildTS string `json:"build_ts"`
	// Version is PDVersion, and Release that of Shoal.
	Version        string `json:"version"`
	Release        string `json:"release"`
	GitHash        string `json:"git_hash"`
	StartTimestamp int64  `json:"start_timestamp"`
	// FeatureLevel is the latest level that this build knows: see proto/feature.
	FeatureLevel uint32 `json:"feature_level"`
	// CertificateEnds is when the scheduler's certificate expires, in seconds since 1970; 0 unless that is near.
	CertificateEnds int64 `json:"certificate_ends,omitempty"`
	// Encryption is nil for a scheduler without encryption at rest.
	Encryption *registration.Encryption `json:"encryption,omitempty"`
	// Space is nil until the scheduler has started.
	Space *Space `json:"space,omitempty"`
	// Safeguards and Grants, the fingerprint of the grants that the scheduler follows, are only for members.
	Safeguards *registration.Safeguards `json:"safeguards,omitempty"`
	Grants     string                   `json:"grants,omitempty"`
	// Sought is true if a store has just asked this scheduler for the leader.
	Sought bool `json:"sought,omitempty"`
}

// Space is the space that a scheduler's etcd uses, and its quota, in bytes.
type Space struct {
	Size  int64 `json:"size"`
	InUse int64 `json:"in_use"`
	Quota int64 `json:"quota"`
	// Full is true while the writes of other programs are rejected.
	Full bool `json:"full"`
}

// Cluster is the cluster's identity.
type Cluster struct {
	ID           uint64 `json:"id"`
	MaxPeerCount int    `json:"max_peer_count"`
}

// ClusterStatus reports whether the cluster is bootstrapped, and since when.
type ClusterStatus struct {
	RaftBootstrapTime *time.Time `json:"raft_bootstrap_time,omitempty"`
	IsInitialized     bool       `json:"is_initialized"`
	ReplicationStatus string     `json:"replication_status"`
}

// MinResolved is the timestamp below which data no longer changes.
type MinResolved struct {
	// IsRealTime is true if every store that is up has reported to this leader.
	IsRealTime bool              `json:"is_real_time"`
	Min        uint64            `json:"min_resolved_ts"`
	Interval   string            `json:"persist_interval"`
	Stores     map[uint64]uint64 `json:"stores_min_resolved_ts"`
}

// SafePoints contains the barriers of services, and the safe points.
type SafePoints struct {
	Barriers []Barrier `json:"service_gc_safe_points"`
	Least    uint64    `json:"min_service_gc_safe_point"`
	GC       uint64    `json:"gc_safe_point"`
	// Txn is the txn safe point, and Heard the one below which every store rejects reads.
	Txn   uint64 `json:"txn_safe_point"`
	Heard uint64 `json:"stores_safe_point"`
}
