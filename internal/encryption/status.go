package encryption

// Status describes how a store or a scheduler encrypts what it writes to its disk.
type Status struct {
	// Method is the value of security.encryption.data-encryption-method.
	Method string `json:"method"`
	// MasterKey is the fingerprint of the master key.
	MasterKey string `json:"master_key"`
	// KeyCreated is when the current data key was created, in seconds since 1970.
	KeyCreated int64 `json:"key_created,omitempty"`
	// Plaintext, Retired and Valid are the sizes of a store's files: without encryption, under data keys that an
	// earlier master key has protected, and under other data keys. They are 0 until Counted is set. A scheduler
	// sets Counted when all that the group has saved follows its settings.
	Plaintext uint64 `json:"plaintext_bytes"`
	Retired   uint64 `json:"retired_bytes"`
	Valid     uint64 `json:"valid_bytes"`
	Counted   bool   `json:"counted"`
	// Residue is true for a scheduler whose directory is older than the encryption, so that etcd's log and free
	// pages may still have plaintext.
	Residue bool `json:"plaintext_residue,omitempty"`
	// Problem is why the last rotation or rewrite has failed.
	Problem string `json:"problem,omitempty"`
}

// On reports whether new data is encrypted. e may be nil.
func (e *Status) On() bool { return e != nil && e.Method != plaintext }

// Pending returns the size of the files that the store must still rewrite.
func (e *Status) Pending() uint64 {
	if e.On() {
		return e.Plaintext + e.Retired
	}
	return e.Retired + e.Valid
}

// Percent returns the share of the files that need no rewrite. It is 100 only if none does.
func (e *Status) Percent() int {
	switch pending, all := e.Pending(), e.Plaintext+e.Retired+e.Valid; {
	case !e.Counted:
		return 0
	case pending == 0:
		return 100
	default:
		return min(99, int(100*float64(all-pending)/float64(all)))
	}
}

// SameSettings reports whether another member has the same method and master key. o may be nil.
func (e *Status) SameSettings(o *Status) bool {
	return e.On() == o.On() && (!e.On() || e.Method == o.Method && e.MasterKey == o.MasterKey)
}
