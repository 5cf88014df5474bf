package api

import "time"

// The barriers of `shoal ctl kv revert` last for RevertFor after each renewal. RevertHold begins the name of
// one that keeps old versions, and RevertMark that of one by which the cluster remembers an unfinished
// revert.
const (
	RevertHold = "shoal-revert-"
	RevertMark = "shoal-reverting-"
	RevertFor  = time.Hour
)

// Revert describes a revert before its first write.
type Revert struct {
	Keyspace string `json:"keyspace,omitempty"`
	Prefix   Key    `json:"prefix"`
	// To is the timestamp of the wanted state, and From the backup that has it, if any.
	To   uint64 `json:"to_timestamp"`
	From string `json:"from,omitempty"`
	// Began is the timestamp to which a revert of this revert returns. Differences counts the keys to write.
	Began       uint64 `json:"undo_timestamp"`
	Differences int    `json:"differences"`
}
