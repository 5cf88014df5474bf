package api

import (
	"time"
)

// Health is the state of the whole cluster in one headline, as the leading scheduler sees it.
type Health struct {
	// Level is the level of the most important finding. Only with Unavailable do requests fail.
	Level    Level  `json:"level"`
	Headline string `json:"headline"`
	// Next is the command that shows more; empty if there is no finding.
	Next string    `json:"next,omitempty"`
	Now  time.Time `json:"now"`
	// Unavailable is the number of regions without a majority of living replicas. UnderReplicated is the number
	// of available regions with fewer living replicas than the placement rules require.
	Regions         int `json:"regions"`
	Unavailable     int `json:"unavailable_regions"`
	UnderReplicated int `json:"under_replicated_regions"`
	// Unconfirmed is the number of regions whose availability is unknown, because they need stores that have yet
	// to report to a new leader of the schedulers. While it is above 0, Level does not show that requests work.
	Unconfirmed int `json:"unconfirmed_regions,omitzero"`
	// Silent is the number of stores that do not report.
	Stores   int       `json:"stores"`
	Silent   int       `json:"silent_stores"`
	Findings []Finding `json:"findings"`
	// Backups are the destinations of backups, the one with the newest data first. It is nil if the scheduler is
	// of an earlier release.
	Backups []Backup `json:"backups,omitzero"`
	Leases  Leases   `json:"leases,omitzero"`
	// Fence is nil unless the cluster is a standby, or fenced.
	Fence *FenceStatus `json:"fence,omitempty"`
}
