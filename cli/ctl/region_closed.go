package ctl

import (
	"fmt"
	"time"
)

// closedState is a store's report on a region's closed timestamp, up to which each replica serves stale
// reads.
type closedState struct {
	Timestamp uint64 `json:"timestamp"`
	BehindMS  int64  `json:"behind_ms"`
	// HeldBy is the lock that holds the timestamp back, as the leader's store reports it.
	HeldBy *closedHolder `json:"held_by,omitempty"`
}

type closedHolder struct {
	StoredKey []byte `json:"stored_key"`
	// Key is the user's key.
	Key     string `json:"key"`
	StartTS uint64 `json:"start_ts"`
	AgeMS   int64  `json:"age_ms"`
}

// nameKey sets the user's key of the holder, if there is one.
func (c *closedState) nameKey(f borderForm) {
	if c != nil && c.HeldBy != nil {
		key, _ := f.userKey(c.HeldBy.StoredKey)
		c.HeldBy.Key = f.Show(key)
	}
}

// String describes the state in the table of a region.
func (c *closedState) String() string {
	text := fmt.Sprintf("what is older than %s", brief(time.Duration(c.BehindMS)*time.Millisecond))
	if h := c.HeldBy; h != nil {
		text += fmt.Sprintf("\nheld back by the lock on %s of transaction %d, which began %s ago", h.Key,
			h.StartTS, brief(time.Duration(h.AgeMS)*time.Millisecond))
	}
	return text
}
