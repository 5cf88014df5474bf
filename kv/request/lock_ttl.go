package request

import (
	"time"

	"github.com/shoal-kv/shoal/kv/keys"
)

// MaxLockTTL is the longest TTL of a lock in milliseconds, a day from the start of its transaction. Running
// clients extend the TTL, but a request may contain any number. A lock that never expires could never be
// removed after its client has died, and would prevent gc in the whole cluster.
const MaxLockTTL = uint64(24 * time.Hour / time.Millisecond)

// LockTTL returns a lock's TTL in milliseconds. Earlier releases have stored longer ones.
func LockTTL(l *keys.Lock) uint64 { return min(l.TTL, MaxLockTTL) }

// LockExpires returns the last millisecond of the scheduler's clock in which a lock is valid.
func LockExpires(l *keys.Lock) uint64 { return keys.Physical(l.StartTS) + LockTTL(l) }
