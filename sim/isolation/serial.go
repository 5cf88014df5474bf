package isolation

import (
	"fmt"
	"slices"
)

// A serializable transaction behaves as if it had run at its commit timestamp. So nothing that it has read
// may have changed between its snapshot and its commit. Together with checkOrder, the order of the commit
// timestamps is then a serial order that respects real time.
//
// Transactions can have the same commit timestamp. One that has missed the change of another must then
// precede it, which is impossible only if such misses form a cycle.

// Serializable records that the transaction's reads must still be valid at its commit.
func (t *Txn) Serializable() { t.serializable = true }

// checkSerializable finds write skew and phantoms. The commit timestamps of all transactions must be known.
func (h *History) checkSerializable() string {
	missed := make(map[*Txn][]*Txn)
	for _, t := range h.txns {
		if !t.serializable || t.commit == 0 {
			continue
		}
		for _, r := range t.reads {
			records := h.of(r.key)
			for _, v := range records.sort()[records.before(r.at):records.before(t.commit)] {
				switch other := h.writer(r.key, v.start); {
				case other == t || other.write(r.key).Lock:
				case v.commit == t.commit:
					missed[t] = append(missed[t], other)
				default:
					return fmt.Sprintf("%s was changed at %s, between the read and the commit of a serializable %s; by %s",
						r.key, stamp(v.commit), t, other)
				}
			}
		}
	}
	for _, t := range h.txns {
		if reaches(missed, []*Txn{t}) {
			return fmt.Sprintf("transactions with one commit timestamp miss each other's changes (write skew): %s; and %s", t,
				missed[t][0])
		}
	}
	return ""
}

// reaches reports whether a path of misses can be continued to its first transaction.
func reaches(missed map[*Txn][]*Txn, path []*Txn) bool {
	return slices.ContainsFunc(missed[path[len(path)-1]], func(next *Txn) bool {
		return next == path[0] || !slices.Contains(path, next) && reaches(missed, append(path, next))
	})
}
