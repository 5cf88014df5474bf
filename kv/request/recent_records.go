package request

import (
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// A prewrite must know whether its keys have records since the transaction began: another transaction's
// commit, or its own commit or rollback. There are almost never any, and the search for them costs more than
// the rest of the prewrite. So a store notes the greatest timestamp of the records that were written under
// each latch. T17: a command needs no search if its transaction began after that timestamp, and after the
// timestamp that this store fetched for its present leadership (leadership.go), plus Executor.MaxLead. No
// record of an earlier leader is above that, not even one of a writer whose clock is ahead.
//
// Only a command that holds the latch of a key writes the key's records. So none can be written between this
// check and the command's own write.

// recentRecords has the greatest timestamps, by latch slot.
type recentRecords []uint64

// newest returns the greatest timestamp of the records that this store has written under a task's latches.
func (r recentRecords) newest(t *Task) uint64 { return greatestAt(r, t) }

// noteRecords notes the records that a task is going to write, and whether they are the newest ones of their
// keys. A commit need not be: a younger transaction may have been rolled back on the key while it was locked.
func (k *leaderMemory) noteRecords(t *Task) {
	if t.latches == nil {
		return
	}
	oldest, newest := keys.MaxTimestamp, uint64(0)
	for i := range t.Result.Writes {
		if m := &t.Result.Writes[i]; m.CF == engine.Write && m.Op == storage.Put {
			_, ts, err := keys.SplitVersion(m.Key)
			if err != nil {
				ts = keys.MaxTimestamp
			}
			oldest, newest = min(oldest, ts), max(newest, ts)
		}
	}
	if t.write.newest = false; newest == 0 {
		return
	}
	s := k.synced[t.Target.RegionID]
	t.write.newest = s != nil && s.leadership == t.read.shown && s.since < oldest
	for _, slot := range t.latches.Slots() {
		t.write.newest = t.write.newest && k.recent[slot] < oldest
		k.recent[slot] = max(k.recent[slot], newest)
	}
}

// searchRecords decides whether a task that holds its latches must search for records.
func (k *leaderMemory) searchRecords(t *Task) {
	t.recalled.unchanged = nil
	if t.latches == nil || t.needs.Since == 0 {
		return
	}
	s := k.synced[t.Target.RegionID]
	if s == nil || t.needs.Since <= s.since {
		return
	}
	if k.recent.newest(t) < t.needs.Since {
		t.recalled.unchanged = s
	}
}
