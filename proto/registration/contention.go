package registration

import (
	"cmp"
	"slices"
	"time"
)

const (
	// MaxContended limits the keys in Activity.Contended, and MaxContendedKey the bytes of each.
	MaxContended, MaxContendedKey = 16, 128
	// conflictCost is a rough figure for the time that a transaction loses when it must run again. It only
	// serves to rank conflicts among waits.
	conflictCost = 10 * time.Millisecond
	// The waits for a key are long if they reach both this mean and this sum. So neither a busy key with short
	// waits counts, nor a single slow transaction.
	longMeanWait, longTotalWait = time.Second / 4, 15 * time.Second
)

// ContendedKey is a key at which transactions have delayed each other.
type ContendedKey struct {
	// Keyspace is usage.NoKeyspace for a key outside of keyspaces.
	Keyspace uint32 `json:"keyspace"`
	// Key is the user's key, without the keyspace's prefix. Truncated is set if it is only the beginning.
	Key       []byte `json:"key,omitempty"`
	Truncated bool   `json:"truncated,omitempty"`
	// Redacted is set by a store of release 0.7.0 that hides keys. The counts are then those of the region.
	Redacted bool   `json:"redacted,omitempty"`
	Region   uint64 `json:"region"`
	// Conflicts counts write conflicts and deadlocks. Waits counts the requests that have waited for the key or
	// found it locked, and Waited is their time in the store's queues.
	Conflicts uint64        `json:"conflicts,omitempty"`
	Waits     uint64        `json:"waits,omitempty"`
	Waited    time.Duration `json:"waited,omitempty"`
}

func (k *ContendedKey) cost() time.Duration {
	return k.Waited + time.Duration(k.Conflicts)*conflictCost
}

// HasLongWaits reports whether transactions have waited long for one of the keys of a heartbeat.
func HasLongWaits(keys []ContendedKey) bool {
	return slices.ContainsFunc(keys, func(k ContendedKey) bool {
		return k.Waited >= max(longTotalWait, time.Duration(k.Waits)*longMeanWait)
	})
}

// Contention sums up ContendedKeys. The zero value is empty.
type Contention struct {
	sums []ContendedKey
	// index has the positions in sums.
	index map[contendedID]int
}

type contendedID struct {
	keyspace uint32
	key      string
	// region is 0 unless the key is redacted, so that a key keeps its sum after a split.
	region uint64
}

// Add adds the counts of a key. It copies the key.
func (c *Contention) Add(k ContendedKey) {
	id := contendedID{keyspace: k.Keyspace, key: string(k.Key)}
	if k.Redacted {
		id.region = k.Region
	}
	if i, known := c.index[id]; known {
		sum := &c.sums[i]
		sum.Region = k.Region
		sum.Conflicts += k.Conflicts
		sum.Waits += k.Waits
		sum.Waited += k.Waited
		return
	}
	if c.index == nil {
		c.index = make(map[contendedID]int)
	}
	k.Key = slices.Clone(k.Key)
	c.index[id] = len(c.sums)
	c.sums = append(c.sums, k)
}

// Len returns the number of keys.
func (c *Contention) Len() int { return len(c.sums) }

// Take empties c, and returns the at most n keys that have cost the most time, the worst first.
func (c *Contention) Take(n int) []ContendedKey {
	sums := c.sums
	*c = Contention{}
	slices.SortFunc(sums, func(a, b ContendedKey) int {
		return cmp.Or(cmp.Compare(b.cost(), a.cost()), cmp.Compare(b.Waits, a.Waits), slices.Compare(a.Key, b.Key))
	})
	return sums[:min(n, len(sums))]
}
