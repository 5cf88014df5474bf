package api

import "time"

// FenceState is the state of a cluster's fence. It is empty if the cluster has never had one.
type FenceState string

// A standby is Following, Promoting and then Promoted. After a promotion that has failed or died, a follower
// makes it Following again. Any other cluster is Fenced and then Lifted.
const (
	Following FenceState = "following"
	Promoting FenceState = "promoting"
	Promoted  FenceState = "promoted"
	Fenced    FenceState = "fenced"
	Lifted    FenceState = "lifted"
)

// Standby reports whether the cluster is a standby.
func (s FenceState) Standby() bool { return s == Following || s == Promoting }

// Closed reports whether the stores reject the writes of clients.
func (s FenceState) Closed() bool { return s.Standby() || s == Fenced }

const (
	// StandbyBarrier keeps the versions at Progress.ReadAt. Its name is that of a restore that has not ended, so
	// it also suspends leases and backups.
	StandbyBarrier = RestoreBarrier + "standby"
	// FenceRenewEvery is how often the holder of a fence reports. After FenceVacantAfter without a report,
	// another follower may take over.
	FenceRenewEvery, FenceVacantAfter = time.Second, 5 * time.Second
)

// StandbyReader is the RequestHeader.CallerComponent of a request for timestamps whose sender reads a standby
// at Progress.ReadAt. The answer of a standby then has a ResponseHeader.Error of the type OK, whose message
// is that timestamp as a decimal number. kvproto has no other free field.
const StandbyReader = "shoal"

// Fence is the scheduler's record of the fence.
type Fence struct {
	State FenceState `json:"state,omitempty"`
	// Epoch is registration.Fence.Epoch, and Holder the machine of the process that has got it.
	Epoch    uint64        `json:"epoch,omitempty"`
	Holder   string        `json:"holder,omitempty"`
	Source   StandbySource `json:"source,omitzero"`
	Progress Progress      `json:"progress,omitzero"`
}

// StandbySource is what a standby follows.
type StandbySource struct {
	URL     string `json:"url"`
	Cluster uint64 `json:"cluster_id"`
	// WithoutGrants is set if the standby keeps its own grants, and WithoutRaw if it accepts backups with raw
	// keys, and leaves these keys out.
	WithoutGrants bool `json:"without_grants,omitempty"`
	WithoutRaw    bool `json:"without_raw,omitempty"`
}

// Progress describes how far a standby is.
type Progress struct {
	// Sequence rises with each report, so that a delayed report cannot replace a later one.
	Sequence uint64 `json:"sequence"`
	// The standby at its own timestamp ReadAt equals the source at the source's timestamp Applied. Both are 0
	// until the full backup is loaded.
	Applied uint64 `json:"applied_timestamp"`
	ReadAt  uint64 `json:"read_timestamp"`
	// Target is above Applied while a round is unfinished: the standby may have changes up to Target.
	Target uint64 `json:"target_timestamp"`
	// Keyspaces has the source's keyspaces at Applied, with their IDs in the source.
	Keyspaces map[string]uint32 `json:"keyspaces,omitempty"`
	// Replayed has, for runs of the log, the number of first chunks that have no change above Applied.
	Replayed map[string]uint64 `json:"replayed,omitempty"`
	// Error describes what fails at present.
	Error string `json:"error,omitempty"`
}

// Unfinished reports whether the standby may have a part of a round.
func (p *Progress) Unfinished() bool { return p.Target > p.Applied }

// FenceStatus adds what the scheduler computes to its record. So the ages also grow after the follower has
// died.
type FenceStatus struct {
	Fence
	// LagSeconds is the age of Progress.Applied, or of Progress.Target while the full backup is being loaded.
	LagSeconds float64 `json:"lag_seconds"`
	// SilentSeconds is the time since the holder's last report. Vacant is set if another follower may take over.
	SilentSeconds float64 `json:"silent_seconds"`
	Vacant        bool    `json:"vacant"`
	// Unconfirmed are the stores that may still follow an earlier epoch.
	Unconfirmed []uint64 `json:"unconfirmed_stores,omitempty"`
}

// ChangeFence requests another state of the fence. The answer is the FenceStatus with the new epoch.
type ChangeFence struct {
	To     FenceState `json:"to"`
	Holder string     `json:"holder,omitempty"`
	// Source is for Following. Epoch is for Promoted, and must be the present one.
	Source StandbySource `json:"source,omitzero"`
	Epoch  uint64        `json:"epoch,omitempty"`
}

// FenceReport shows that the holder of an epoch is alive. It fails with status 409 after another epoch has
// begun.
type FenceReport struct {
	Epoch uint64 `json:"epoch"`
	// Progress, unless nil, replaces the saved one. Above, unless 0, is a timestamp that all later ones must
	// exceed.
	Progress *Progress `json:"progress,omitempty"`
	Above    uint64    `json:"above,omitempty"`
	// Leaves lets another follower take over at once.
	Leaves bool `json:"leaves,omitempty"`
}
