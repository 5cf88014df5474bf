package api

// Contention lists the keys at which transactions have lost the most time lately, the worst first.
type Contention struct {
	// Seconds is how far the counts reach back at most. A scheduler counts only while it leads.
	Seconds float64        `json:"seconds"`
	Keys    []ContendedKey `json:"contended"`
}

// ContendedKey is a key at which transactions have delayed each other.
type ContendedKey struct {
	// KeyspaceID is nil for a key outside of keyspaces.
	KeyspaceID *uint32 `json:"keyspace_id,omitempty"`
	// Key is the user's key in hexadecimal digits. Truncated is set if it is only the beginning.
	Key       string `json:"key"`
	Truncated bool   `json:"truncated,omitempty"`
	// Redacted is set if the store hides keys. Key is then empty, and the counts are those of the region.
	Redacted bool   `json:"redacted,omitempty"`
	Region   uint64 `json:"region"`
	// Conflicts counts write conflicts and deadlocks. Waits counts the requests that have waited for the key or
	// found it locked, and WaitedSeconds is their time in the stores' queues.
	Conflicts     uint64  `json:"conflicts"`
	Waits         uint64  `json:"waits"`
	WaitedSeconds float64 `json:"waited_seconds"`
}
