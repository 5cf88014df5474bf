package registration

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/tag"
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

// ContendedKey is a key or a range at which transactions have delayed each other.
type ContendedKey struct {
	// Keyspace is usage.NoKeyspace for a key outside of keyspaces.
	Keyspace uint32 `json:"keyspace"`
	// Key is the user's key, without the keyspace's prefix. Truncated is set if it is only the beginning.
	Key       []byte `json:"key,omitempty"`
	Truncated bool   `json:"truncated,omitempty"`
	// Range is nil unless the transactions have read the key in a range. The counts are then those of the range,
	// and Key and Range are those of the latest conflict. The bounds are cut like Key.
	Range *keyrange.Range `json:"range,omitempty"`
	// Redacted is set by a store of release 0.7.0 that hides keys. The counts are then those of the region.
	Redacted bool   `json:"redacted,omitempty"`
	Region   uint64 `json:"region"`
	// Conflicts counts write conflicts and deadlocks. Waits counts the requests that have waited for the key or
	// found it locked, and Waited is their time in the store's queues.
	Conflicts uint64        `json:"conflicts,omitempty"`
	Waits     uint64        `json:"waits,omitempty"`
	Waited    time.Duration `json:"waited,omitempty"`
	// Losers are the tags of the delayed transactions, and Winners those of the transactions that have delayed
	// them, as far as the store knows.
	Losers  tag.Frequent `json:"losers,omitempty"`
	Winners tag.Frequent `json:"winners,omitempty"`
}

// withFewerKeys returns an activity with only the worst contended keys. With long bounds and tags, all of
// them could exceed the size of a heartbeat.
func (a *Activity) withFewerKeys() *Activity {
	if a == nil {
		return nil
	}
	short := *a
	short.Contended = a.Contended[:min(len(a.Contended), MaxContended/4)]
	return &short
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
	// key is a key or, if the ID is that of a range, one of its bounds.
	key            string
	byStart, byEnd bool
	// region is 0 unless the key is redacted, so that a key keeps its sum after a split.
	region uint64
}

// id identifies a range by only one of its bounds, because a scan with a limit reads another range each time.
// Forward, that range ends directly after the last row, and so with a zero byte. In reverse, it begins at the
// last row.
func (k *ContendedKey) id() contendedID {
	switch {
	case k.Redacted:
		return contendedID{keyspace: k.Keyspace, region: k.Region}
	case k.Range == nil:
		return contendedID{keyspace: k.Keyspace, key: string(k.Key)}
	case bytes.HasSuffix(k.Range.End, []byte{0}):
		return contendedID{keyspace: k.Keyspace, key: string(k.Range.Start), byStart: true}
	}
	return contendedID{keyspace: k.Keyspace, key: string(k.Range.End), byEnd: true}
}

// Add adds the counts of a key or a range. It keeps no reference to k.
func (c *Contention) Add(k ContendedKey) {
	id := k.id()
	i, known := c.index[id]
	if !known {
		if c.index == nil {
			c.index = make(map[contendedID]int)
		}
		i, c.index[id] = len(c.sums), len(c.sums)
		c.sums = append(c.sums, ContendedKey{Keyspace: k.Keyspace, Redacted: k.Redacted})
	}
	sum := &c.sums[i]
	sum.Key, sum.Truncated, sum.Region = append(sum.Key[:0], k.Key...), k.Truncated, k.Region
	if k.Range != nil {
		sum.Range = &keyrange.Range{Start: slices.Clone(k.Range.Start), End: slices.Clone(k.Range.End)}
	}
	sum.Conflicts += k.Conflicts
	sum.Waits += k.Waits
	sum.Waited += k.Waited
	sum.Losers.Add(k.Losers)
	sum.Winners.Add(k.Winners)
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
