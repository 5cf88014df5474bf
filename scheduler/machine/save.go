package machine

import (
	"fmt"
	"time"

	"github.com/gogo/protobuf/proto"
)

// The keys of durable data.
const (
	clusterKey      = "raft"
	storePrefix     = "raft/s/"
	regionPrefix    = "raft/r/"
	timestampKey    = "timestamp"
	idKey           = "alloc_id"
	gcKey           = "gc/safe_point"
	gcServicePrefix = "gc/safe_point/service/"
	txnPointKey     = "gc/txn_safe_point"
	// collectorKey holds the client that runs gc. clientCollectsKey is when a client last moved a safe point, in
	// unix seconds: a scheduler that does not know collectorKey runs gc by itself an hour later.
	collectorKey      = "gc/collector"
	clientCollectsKey = "gc/client_collects"

	// clientsPointKey is where TiKV's clients look for the txn safe point, a decimal number. It begins with a
	// slash, so it is outside of the cluster's root.
	clientsPointKey = "/tidb/store/gcworker/saved_safe_point"

	// BootstrapTimeKey holds the time at which the cluster was bootstrapped: unix nanoseconds, 8 bytes, big
	// endian.
	BootstrapTimeKey = "raft/status/raft_bootstrap_time"
)

func storeKey(id uint64) string       { return fmt.Sprintf("%s%020d", storePrefix, id) }
func storeTuningKey(id uint64) string { return fmt.Sprintf("%s%020d", tuningPrefix, id) }
func regionKey(id uint64) string      { return fmt.Sprintf("%s%020d", regionPrefix, id) }

// Op is one change of durable data.
type Op struct {
	Key string
	// Value is nil if the key is to be deleted.
	Value []byte
}

// maxForgotten is the maximum number of expired records that one Save deletes. Any number of them may expire
// together, but one write can contain only a limited number of changes.
const maxForgotten = 50

// Save is a set of changes that must be written atomically before the decision that needs them takes effect.
// If a Save fails, the term ends.
type Save struct {
	// Ops contain each key at most once.
	Ops []Op
	// IfAbsent is a key that must not exist yet; empty means no condition.
	IfAbsent string
	take     func(now time.Time)
}

// Done reports that the Save is durable. Like all calls into the machine, it must be serialized with the
// others.
func (s *Save) Done(now time.Time) { s.take(now) }

// mustMarshal encodes a message that was decoded before, which cannot fail.
func mustMarshal(m proto.Message) []byte {
	b, err := proto.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("a %T that was decoded cannot be encoded: %v", m, err))
	}
	return b
}

// SealedPrefixes returns the prefixes of the durable keys whose values contain users' keys. With encryption
// at rest, these values are sealed. None of them may begin with a zero byte.
func SealedPrefixes() []string { return []string{regionPrefix, schedulePrefix} }

// HiddenPrefix begins the durable keys that contain users' keys themselves: the name of a rule may have its
// boundaries.
const HiddenPrefix = rulePrefix
