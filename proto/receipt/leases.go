package receipt

// The rows of leases (package client/lease) share the reserved prefix with the receipts.
const (
	// LeasePrefix begins their keys. It sorts after all receipts, whose names are hexadecimal digits.
	LeasePrefix = Prefix + "lease/"
	// MaxLeaseRow limits the key and the value of a row that a renewal or the sweeper writes, in bytes.
	MaxLeaseRow = 128
)

// A request names one of these sources in its context to use an allowance beside the limits of its keyspace.
// They are separate, so that the deletion of many keys cannot use up what the renewals need.
const (
	// Renewal is the source of requests that decide whether a lease lives.
	Renewal = "shoal_lease_renewal"
	// Expiry is the source of requests that delete the keys of an ended lease.
	Expiry = "shoal_lease_expiry"
)

// Orphans is the source of requests that search for the rows of keys that no longer expire. It has no
// allowance.
const Orphans = "shoal_lease_orphans"

// OfSweeper reports whether a source is one of those that the scheduler's sweeper names.
func OfSweeper(source string) bool { return source == Renewal || source == Expiry || source == Orphans }
