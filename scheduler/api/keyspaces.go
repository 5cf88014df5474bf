package api

import "github.com/shoal-kv/shoal/proto/registration"

// KeyspacePrefix is the prefix of PD's requests about keyspaces.
const KeyspacePrefix = "/pd/api/v2/keyspaces"

// Keyspace describes a keyspace, in PD's form.
type Keyspace struct {
	ID    uint32        `json:"id"`
	Name  string        `json:"name"`
	State KeyspaceState `json:"state"`
	// CreatedAt and StateChangedAt are in seconds since 1970.
	CreatedAt      int64             `json:"created_at"`
	StateChangedAt int64             `json:"state_changed_at"`
	Config         map[string]string `json:"config"`
	// Creating is true until regions begin at all boundaries of the keyspace. Clients cannot open it before.
	Creating bool `json:"creating,omitempty"`
	// Origin is set if the keyspace was restored alone, or may have the name of a deleted one.
	Origin Origin `json:"origin,omitzero"`

	Limits registration.KeyspaceLimits `json:"limits,omitzero"`
	// Full is true while the keyspace has used up its quota. Fragmented is true while a keyspace with limits has
	// far more regions than its size needs: its clients cannot split them then.
	Full       bool `json:"full,omitempty"`
	Fragmented bool `json:"fragmented,omitempty"`
	// Usage, and WaitsFor of a keyspace that is being deleted, are only in answers.
	Usage    KeyspaceUsage `json:"usage,omitzero"`
	WaitsFor string        `json:"waits_for,omitempty"`
	// NotErasedOn has, while the keyspace is being deleted, the stores whose files may keep its data.
	NotErasedOn []uint64 `json:"not_erased_on,omitempty"`
}

// KeyspaceUsage is the sum of the estimates of a keyspace's regions: one replica, with old versions, before
// compression.
type KeyspaceUsage struct {
	Size    uint64 `json:"size"`
	Keys    uint64 `json:"keys"`
	Regions int    `json:"regions"`
	// Partial is true if some regions have not reported to the leading scheduler yet.
	Partial bool `json:"partial,omitempty"`
}

// Percent returns the size in percent of a quota, which must not be 0.
func (u KeyspaceUsage) Percent(quota uint64) float64 { return 100 * float64(u.Size) / float64(quota) }

// LimitKeyspace changes the limits that are not null. 0 removes a limit.
type LimitKeyspace struct {
	Space          *uint64 `json:"space,omitempty"`
	Requests       *uint64 `json:"requests,omitempty"`
	ReadBandwidth  *uint64 `json:"read_bandwidth,omitempty"`
	WriteBandwidth *uint64 `json:"write_bandwidth,omitempty"`
}

// SetLimits returns the change that replaces all limits.
func SetLimits(l registration.KeyspaceLimits) LimitKeyspace {
	return LimitKeyspace{&l.Space, &l.Requests, &l.ReadBandwidth, &l.WriteBandwidth}
}

// Apply returns limits after the change.
func (c LimitKeyspace) Apply(l registration.KeyspaceLimits) registration.KeyspaceLimits {
	set := func(limit, to *uint64) {
		if to != nil {
			*limit = *to
		}
	}
	set(&l.Space, c.Space)
	set(&l.Requests, c.Requests)
	set(&l.ReadBandwidth, c.ReadBandwidth)
	set(&l.WriteBandwidth, c.WriteBandwidth)
	return l
}

// KeyspaceState is the state of a keyspace.
type KeyspaceState string

// The states. Stores reject reads and writes of a disabled keyspace. An archived one is being deleted.
const (
	KeyspaceEnabled  KeyspaceState = "ENABLED"
	KeyspaceDisabled KeyspaceState = "DISABLED"
	KeyspaceArchived KeyspaceState = "ARCHIVED"
	// KeyspaceTombstone is the state of a deleted keyspace, which the cluster no longer lists.
	KeyspaceTombstone KeyspaceState = "TOMBSTONE"
)

// NewKeyspace creates a keyspace.
type NewKeyspace struct {
	Name   string            `json:"name"`
	Config map[string]string `json:"config,omitempty"`
}

// Keyspaces is a page of the list of keyspaces. NextPageToken is empty on the last page.
type Keyspaces struct {
	Keyspaces     []Keyspace `json:"keyspaces"`
	NextPageToken string     `json:"next_page_token"`
}

// ChangeKeyspace sets the state of a keyspace. The words may have any case.
type ChangeKeyspace struct {
	State string `json:"state"`
}

// ConfigureKeyspace changes items of a keyspace's configuration. null removes an item.
type ConfigureKeyspace struct {
	Config map[string]*string `json:"config"`
}
