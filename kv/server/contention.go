package server

import (
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/tag"
	"github.com/shoal-kv/shoal/proto/usage"
)

// trackedKeys limits the keys that contention counts between two heartbeats.
const trackedKeys = 1024

// contention counts conflicts and waits by key, for `shoal ctl txn contention` and the dashboard. A request
// without either does not touch it.
type contention struct {
	writers writers

	mu   sync.Mutex
	keys registration.Contention
	// queued has, by ticket, how long the transactions in the queues of hot keys have waited so far.
	queued map[uint64]time.Duration
}

// count counts the wait of an answered request, and the first conflict or lock that has refused it.
func (c *contention) count(r *received, refused []*kvrpcpb.KeyError) {
	awaited := r.task.AwaitedKey()
	if awaited != nil {
		c.add(r, awaited, registration.ContendedKey{Waits: 1, Waited: r.spent.waited, Winners: tag.Once(c.awaitedTag(r))})
	}
	for _, e := range refused {
		switch {
		case e.Conflict != nil && e.Conflict.Reason != kvrpcpb.WriteConflict_SelfRolledBack:
			c.addRefusal(r, e.Conflict.Key, e.Conflict.ConflictTs, registration.ContendedKey{Conflicts: 1})
		case e.Deadlock != nil:
			c.addRefusal(r, e.Deadlock.LockKey, e.Deadlock.LockTs, registration.ContendedKey{Conflicts: 1})
		case e.Locked != nil && awaited == nil: // the client waits, for a time that the store does not know
			c.addRefusal(r, e.Locked.Key, e.Locked.LockVersion, registration.ContendedKey{Waits: 1})
		default:
			continue
		}
		return
	}
}

// awaitedTag returns the tag of the transaction for whose lock a request has waited; nil if it is unknown.
func (c *contention) awaitedTag(r *received) []byte {
	if owner, _ := r.task.WaitedFor(); owner != 0 {
		return c.writers.tagOf(owner, r)
	}
	return nil
}

// addRefusal is add for a request that another transaction has refused at a key. winner is the start of that
// transaction. If the request has read the key in a range, the counts are those of the range: the writers
// that disturb a scan often change another key each.
func (c *contention) addRefusal(r *received, key []byte, winner uint64, k registration.ContendedKey) {
	k.Winners = tag.Once(c.writers.tagOf(winner, r))
	for _, read := range r.task.Uses.Ranges {
		if (keyrange.Range{Start: read.Start, End: read.End}).Contains(key) {
			k.Range = new(keyrange.Range)
			k.Range.Start, _ = r.userKey(read.Start)
			k.Range.End, _ = r.userKey(read.End)
			break
		}
	}
	c.add(r, key, k)
}

// userKey returns the beginning of a key of the request, without the prefix of its keyspace.
func (r *received) userKey(key []byte) (_ []byte, truncated bool) {
	if r.keyspaceOf(key) != usage.NoKeyspace {
		key = keyspace.TrimPrefix(key)
	}
	return key[:min(len(key), registration.MaxContendedKey)], len(key) > registration.MaxContendedKey
}

// countQueued counts a request for the turn at a hot key. One wait may consist of many requests, because each
// ends after request.QueueTimeout. After the last one, countQueued returns the time of all, and otherwise 0.
func (c *contention) countQueued(r *received) (total time.Duration) {
	q := r.task.Result.Queued
	if q == nil || !q.ForUpdate {
		return 0
	}
	var counts registration.ContendedKey
	if r.task.AwaitedKey() != nil {
		counts.Waited = r.spent.waited
	}
	resp, _ := r.task.Result.Response.(*kvrpcpb.RawCoprocessorResponse)
	continues := q.Action == atomicpb.Wait && atomicpb.DecodeQueueAnswer(resp.GetData()) == atomicpb.NotYet
	before := c.extendWait(q.Ticket, counts.Waited, continues)
	if before == 0 {
		counts.Waits = 1
	}
	if counts.Waited > 0 {
		c.add(r, q.Key, counts)
	}
	if continues {
		return 0
	}
	return before + counts.Waited
}

// extendWait returns how long a ticket had waited before a request.
func (c *contention) extendWait(ticket uint64, waited time.Duration, continues bool) (before time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before = c.queued[ticket]
	if !continues {
		delete(c.queued, ticket)
		return before
	}
	if c.queued == nil || len(c.queued) >= 2*latchWaiters { // most of these waiters have died
		c.queued = make(map[uint64]time.Duration)
	}
	c.queued[ticket] = before + waited
	return before
}

// add adds counts to a key of a request. A full table keeps its worst quarter, so that many keys with one
// conflict each cannot displace a hot key.
func (c *contention) add(r *received, key []byte, k registration.ContendedKey) {
	k.Keyspace, k.Region, k.Losers = r.keyspaceOf(key), r.task.Target.RegionID, tag.Once(r.tag)
	k.Key, k.Truncated = r.userKey(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keys.Len() >= trackedKeys {
		for _, kept := range c.keys.Take(trackedKeys / 4) {
			c.keys.Add(kept)
		}
	}
	c.keys.Add(k)
}

// take returns the worst keys since its previous call.
func (c *contention) take() []registration.ContendedKey {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.keys.Take(registration.MaxContended)
}
