package api

// Contention lists the keys at which transactions have lost the most time lately, the worst first.
type Contention struct {
	// Seconds is how far the counts reach back at most. A scheduler counts only while it leads.
	Seconds float64        `json:"seconds"`
	Keys    []ContendedKey `json:"contended"`
}

// ContendedKey is a key or a range at which transactions have delayed each other.
type ContendedKey struct {
	// KeyspaceID is nil for a key outside of keyspaces.
	KeyspaceID *uint32 `json:"keyspace_id,omitempty"`
	// Key is the user's key in hexadecimal digits. Truncated is set if it is only the beginning.
	Key       string `json:"key"`
	Truncated bool   `json:"truncated,omitempty"`
	// Range is nil unless the transactions have read the key in a range. The counts are then those of the range,
	// and Key and Range are those of the latest conflict.
	Range *ContendedRange `json:"range,omitempty"`
	// Redacted is set if the store hides keys. Key is then empty, and the counts are those of the region.
	Redacted bool   `json:"redacted,omitempty"`
	Region   uint64 `json:"region"`
	// Conflicts counts write conflicts and deadlocks. Waits counts the requests that have waited for the key or
	// found it locked, and WaitedSeconds is their time in the stores' queues.
	Conflicts     uint64  `json:"conflicts"`
	Waits         uint64  `json:"waits"`
	WaitedSeconds float64 `json:"waited_seconds"`
	// Tags are the most frequent tags of the delayed transactions, and WinnerTags those of the transactions that
	// have delayed them. Each tag is empty for a caller who may not see keys.
	Tags       []string `json:"tags,omitempty"`
	WinnerTags []string `json:"winner_tags,omitempty"`
}

// ContendedRange has users' keys in hexadecimal digits. An empty End means no end.
type ContendedRange struct {
	Start string `json:"start"`
	End   string `json:"end"`
}
