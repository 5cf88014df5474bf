// Package errtext (internal) contains the texts by which clients recognize errors that no field of an answer
// distinguishes. Programs written for TiKV and PD search for these texts, so they never change.
// docs/use/errors.md lists them with the reaction of clients to each.
package errtext

// Texts of a scheduler.
const (
	NotLeader         = "not leader"
	NoLeader          = "no leader"
	MismatchClusterID = "mismatch cluster id"
	// InvalidStoreID is a format for the ID of an unknown store.
	InvalidStoreID = "invalid store ID %d, not found"
)

// Texts of a store. An error begins with them, or consists of them.
const (
	// DeadlineExceeded is the message of a region error, and DeadlineReason the reason of its ServerIsBusy.
	DeadlineExceeded = "Deadline is exceeded"
	DeadlineReason   = "deadline is exceeded"

	TTLNotEnabled = "ttl is not enabled, but get put request with ttl"
	GCTooEarly    = "GC life time is shorter than transaction duration"

	// HoldsNothing is the reason why a cluster without data refuses a change feed.
	HoldsNothing = "the cluster holds nothing yet"

	TxnLockNotFound           = "TxnLockNotFound"
	PessimisticLockNotFound   = "PessimisticLockNotFound"
	PessimisticLockRolledBack = "PessimisticLockRolledBack"
	LockTypeNotMatch          = "LockTypeNotMatch"
	Committed                 = "Committed"
)
