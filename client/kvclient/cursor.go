package kvclient

import (
	"encoding/base64"
	"encoding/json"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Cursor is the place of a consumer's watch after one of its batches. It has all state of that watch, so any
// gateway can continue from it, and acknowledge its batch.
type Cursor struct {
	Name string `json:"name"`
	// Session identifies the watch that has taken the name.
	Session uint64 `json:"session"`
	// Timestamp is that of the batch.
	Timestamp uint64 `json:"at"`
	// First is the oldest commit of the batch, or 0 if it has no changes. Newest is the newest commit of all
	// batches so far, or 0.
	First  uint64 `json:"first,omitempty"`
	Newest uint64 `json:"newest,omitempty"`
	// Reported is the Timestamp of the batch at which the consumer has last reported to the scheduler.
	Reported uint64 `json:"reported"`
	// Far is set if the batch's acknowledgement moves the position so far that it needs a report of its own.
	Far bool `json:"far,omitempty"`
}

// String returns a text that needs no escapes in a URL or in JSON.
func (c Cursor) String() string {
	text, _ := json.Marshal(c) // strings and numbers always encode
	return base64.RawURLEncoding.EncodeToString(text)
}

// ParseCursor is the inverse of Cursor.String.
func ParseCursor(text string) (c Cursor, _ error) {
	decoded, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || json.Unmarshal(decoded, &c) != nil || api.CheckConsumerName(c.Name) != nil || c.Timestamp == 0 ||
		c.First > c.Newest || max(c.Newest, c.Reported) > c.Timestamp {
		return Cursor{}, errcode.Errorf(errcode.Invalid, "%.100q is not the cursor of a consumer's event", text)
	}
	return c, nil
}
