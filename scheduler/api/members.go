package api

import (
	"github.com/shoal-kv/shoal/proto/registration"
)

// Member is one scheduler of the group.
type Member struct {
	Name       string   `json:"name"` // empty for a member that was added and has never run
	ID         uint64   `json:"member_id"`
	PeerURLs   []string `json:"peer_urls"`
	ClientURLs []string `json:"client_urls"`
}

// Members is the scheduler group.
type Members struct {
	Header struct {
		ClusterID uint64 `json:"cluster_id"`
	} `json:"header"`
	Members    []Member `json:"members"`
	Leader     *Member  `json:"leader,omitempty"` // nil without a leader
	EtcdLeader *Member  `json:"etcd_leader,omitempty"`
}

// MemberHealth reports whether a member answers.
type MemberHealth struct {
	Name       string   `json:"name"`
	ID         uint64   `json:"member_id"`
	ClientURLs []string `json:"client_urls"`
	Health     bool     `json:"health"`
	// Space is nil if the member does not answer, or has an earlier build. PD's answer has no such field.
	Space *Space `json:"-"`
	// CertificateEnds, Safeguards and Grants are those of the member's Status.
	CertificateEnds int64                    `json:"-"`
	Safeguards      *registration.Safeguards `json:"-"`
	Grants          string                   `json:"-"`
	// Encryption is that of the member's Status.
	Encryption *registration.Encryption `json:"encryption,omitempty"`
	// ForeignPrefix begins keys that an unrelated program has stored in the member's etcd, if any are known.
	ForeignPrefix string `json:"-"`
	// Sought is that of the member's Status. It is false for the member that has asked the others.
	Sought bool `json:"-"`
}

// Defragmented is the space of a scheduler's etcd before and after a defragmentation.
type Defragmented struct {
	Name   string  `json:"name"`
	Before Space   `json:"before"`
	After  Space   `json:"after"`
	Took   float64 `json:"took_seconds"`
}

// Upgrade is the state of a cluster between two releases.
type Upgrade struct {
	// Level is the latest level that the leading scheduler's build knows.
	Level uint32 `json:"level"`
	registration.Cluster
	Stores     []StoreBuild     `json:"stores"`
	Schedulers []SchedulerBuild `json:"schedulers"`
	// Waiting are the features that are not enabled yet.
	Waiting []WaitingFeature `json:"waiting"`
	// Missing describes what prevents the end of the upgrade.
	Missing []string `json:"missing"`
}

// StoreBuild is the build of one store.
type StoreBuild struct {
	ID      uint64 `json:"id"`
	Address string `json:"address"`
	State   string `json:"state"`
	Version string `json:"version"`
	Release string `json:"release,omitempty"`
	Build   string `json:"build,omitempty"`
	Level   uint32 `json:"level"`
}

// SchedulerBuild is the build of one scheduler.
type SchedulerBuild struct {
	Name       string   `json:"name"`
	ClientURLs []string `json:"client_urls"`
	// Level is nil, and Release empty, if the scheduler does not answer.
	Level   *uint32 `json:"level,omitempty"`
	Release string  `json:"release,omitempty"`
}

// WaitingFeature is a feature that is not enabled yet.
type WaitingFeature struct {
	Name    string `json:"name"`
	Level   uint32 `json:"level"`
	Closing bool   `json:"closing"`
	Why     string `json:"why"`
}
