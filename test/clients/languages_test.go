//go:build clients

package clients

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// language describes a client: what it can do, its errors, and those of its own faults that the test avoids.
// docs/use/clients.md describes the faults.
type language struct {
	name string
	// modes has the mode of transaction of each teller.
	modes []string
	// keyspace is the keyspace to use. It is empty for a client without keyspaces and TLS.
	keyspace string
	ingests  bool
	// conflict matches the errors that another transaction causes, and unavailable those that a fault of the
	// cluster may cause. Any other error fails the test.
	conflict, unavailable *regexp.Regexp

	// dropsFailedLookups is set if a commit or a batch of writes omits the keys whose region the client cannot
	// look up, and reports success. The client sends neither while no scheduler leads.
	dropsFailedLookups bool
	// scansWithoutEnd is set if a transaction's scan has no end key, which a keyspace requires.
	scansWithoutEnd bool
}

func anyOf(patterns ...string) *regexp.Regexp { return regexp.MustCompile(strings.Join(patterns, "|")) }

// The client for Python wraps an earlier version of the client for Rust.
var (
	rustConflict = anyOf(`conflict: Some`, `deadlock: Some`, `ResolveLockError`, `Failed to resolve lock`,
		`TxnLockNotFound`, `PessimisticLockNotFound`,
		`txn_not_found: Some`, // Rust does not wait for the prewrite of a lock's primary key
	)
	rustUnavailable = anyOf(
		`(not_leader|epoch_not_match|region_not_found|stale_command|proposal_in_merging_mode): Some`,
		`(read_index_not_ready|max_timestamp_not_synced): Some`,
		`(status|code): (Unavailable|Cancelled)`, `transport error`, `failed to connect to`, `not leader`,
		`channel (is )?closed`, `RecvError`, // the stream of timestamps has ended
	)
)

var languages = []language{
	{
		name: "python", modes: []string{"optimistic", "pessimistic"},
		conflict: rustConflict, unavailable: rustUnavailable, dropsFailedLookups: true,
	},
	{
		name: "rust", keyspace: "shop",
		modes: []string{
			"optimistic", "optimistic+async", "optimistic+1pc", "pessimistic", "pessimistic+async", "pessimistic+1pc",
		},
		conflict: rustConflict, unavailable: rustUnavailable, dropsFailedLookups: true,
	},
	{
		name: "java", modes: []string{"optimistic", "optimistic"}, keyspace: "DEFAULT", ingests: true,
		conflict: anyOf(`conflict \{`, `locked \{`, `commit_ts_expired`, `TxnLockNotFound`, `locks not resolved`,
			`WriteConflictException`, `TxnNotFoundException`, `txn\.Lock@`),
		unavailable: anyOf(`not_leader`, `epoch_not_match`, `region_not_found`, `proposal_in_merging_mode`,
			`UNAVAILABLE: (io exception|Network closed)`, `DEADLINE_EXCEEDED`, `TimeOut Exceeded`, `Request Timeout`, `failed without a cause`,
			`Region invalid`, `not leader`, `no leader`,
			`request for store \d+ reached store`, // Java does not repeat a request after StoreNotMatch
		),
		scansWithoutEnd: true,
	},
}

// selected returns the languages that the Makefile has installed.
func selected() []language {
	return slices.DeleteFunc(slices.Clone(languages), func(l language) bool {
		return !slices.Contains(strings.Fields(os.Getenv("SHOAL_CLIENTS")), l.name)
	})
}

// program returns the path of a program that install.sh has written.
func (l language) program(name string) string {
	return filepath.Join("..", "..", "bin", "clients", l.name, name)
}
