package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/pingcap/errors"
)

// ledger records for each key which versions were tried and which was acknowledged last. Versions of a key
// grow by one; a value contains the key's number and version. Without Check the ledger records nothing, and
// all versions are 1.
type ledger struct {
	prefix    string
	valueSize int
	entries   []entry
}

// entry belongs to one key. With Check, only the client that owns the key changes it; others read it after
// that client is done.
type entry struct{ tried, acknowledged atomic.Uint64 }

func newLedger(o *Raw) *ledger {
	l := &ledger{prefix: o.Prefix, valueSize: o.ValueSize}
	if o.Check {
		l.entries = make([]entry, o.Keys)
	}
	return l
}

func (l *ledger) key(n int) []byte { return fmt.Appendf(nil, "%s%012d", l.prefix, n) }

// noise is what the incompressible halves of all values are cut from. It is much larger than a block of a
// table, so that a block hardly contains a part of it twice.
var noise = sync.OnceValue(func() []byte {
	b := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b) // never fails
	return b
})

// stamp writes a key and its version, or its amount, into a value. After that, half of the value compresses,
// and half does not, also in one block with others.
func stamp(value []byte, key int, version uint64) {
	half, from := value[:len(value)/2], noise()
	at := (uint64(key)*0x9e3779b97f4a7c15 + version*0xbf58476d1ce4e5b9) >> 44 // 20 bits
	for n := copy(half, from[at:]); n < len(half); {
		n += copy(half[n:], from)
	}
	binary.BigEndian.PutUint64(value, uint64(key))
	binary.BigEndian.PutUint64(value[8:], version)
}

// begin returns the version that the caller writes next.
func (l *ledger) begin(key int) uint64 {
	if l.entries == nil {
		return 1
	}
	return l.entries[key].tried.Add(1)
}

func (l *ledger) acknowledge(key int, version uint64) {
	if l.entries != nil {
		l.entries[key].acknowledged.Store(version)
	}
}

// judge describes what is wrong with a value that was read, and returns "" if it is right. The value must be
// the last acknowledged version, or a later one whose outcome is unknown.
func (l *ledger) judge(key int, value []byte) string {
	e := &l.entries[key]
	acknowledged, tried := e.acknowledged.Load(), e.tried.Load()
	name := string(l.key(key))
	if value == nil {
		if acknowledged == 0 {
			return ""
		}
		return fmt.Sprintf("%s: version %d was acknowledged, nothing is there", name, acknowledged)
	}
	if len(value) != l.valueSize || binary.BigEndian.Uint64(value) != uint64(key) {
		return fmt.Sprintf("%s: a value of %d bytes is there that was never written", name, len(value))
	}
	if found := binary.BigEndian.Uint64(value[8:]); found < acknowledged || found > tried {
		return fmt.Sprintf("%s: version %d was acknowledged and %d tried, %d is there", name, acknowledged, tried, found)
	}
	return ""
}

// Check is the outcome of --check; nil without that flag.
type Check struct {
	// Snapshots is the number of snapshots of transactions that were read; 0 for raw keys.
	Snapshots int `json:"snapshots,omitempty"`
	// Keys is the number of keys written and read back; of several snapshots, those in the last one. Unread keys
	// or snapshots could not be read, because of Failure.
	Keys    int    `json:"keys"`
	Unread  int    `json:"unread"`
	Failure string `json:"failure,omitempty"`
	// Wrong counts violations; the first ones are listed.
	Wrong  int      `json:"wrong"`
	Listed []string `json:"listed,omitempty"`
}

// listed is the maximum number of listed violations.
const listed = 10

// unit names what was read.
func (c *Check) unit() string {
	if c.Snapshots > 0 {
		return "snapshots"
	}
	return "keys"
}

// Err returns an error unless everything was read and is right.
func (c *Check) Err() error {
	switch {
	case c == nil || c.Wrong+c.Unread == 0:
		return nil
	case c.Wrong > 0:
		return errors.Errorf("the check failed: %d violations", c.Wrong)
	}
	return errors.Errorf("the check is not complete: %d %s could not be read: %s", c.Unread, c.unit(), c.Failure)
}

// add inserts the violations that the clients found during the run before the others.
func (c *Check) add(clients []*rawClient) {
	var seen []string
	for _, client := range clients {
		c.Wrong += client.violations
		seen = append(seen, client.wrong...)
	}
	seen = append(seen, c.Listed...)
	c.Listed = seen[:min(len(seen), listed)]
}

// verify reads every key back. It skips keys that this run never wrote, because an earlier run with the same
// prefix may have left them.
func (b *rawBench) verify(ctx context.Context) *Check {
	c := &Check{}
	var mu sync.Mutex
	_ = inBatches(ctx, b.batches(), func(ctx context.Context, first, end int) error {
		var numbers []int
		var keys [][]byte
		for n := first; n < end; n++ {
			if b.ledger.entries[n].tried.Load() > 0 {
				numbers, keys = append(numbers, n), append(keys, b.ledger.key(n))
			}
		}
		values, err := b.store.BatchGet(ctx, keys)
		mu.Lock()
		defer mu.Unlock()
		c.Keys += len(keys)
		if err != nil {
			c.Unread += len(keys)
			if c.Failure = err.Error(); context.Cause(ctx) != nil {
				c.Failure = context.Cause(ctx).Error()
			}
			return nil // the other keys still count
		}
		for i, n := range numbers {
			if problem := b.ledger.judge(n, values[i]); problem != "" {
				c.Wrong++
				if len(c.Listed) < listed {
					c.Listed = append(c.Listed, problem)
				}
			}
		}
		return nil
	}, nil)
	return c
}
