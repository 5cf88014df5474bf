package isolation

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A read without a timestamp sees a change from the future only if its writer has a fast clock. It need not
// see the other changes up to that writer's timestamp.
func TestAReadOfThePresentBesideAFastClock(t *testing.T) {
	for _, ahead := range []bool{false, true} {
		h := New()
		write := func(key, value string, start uint64) *Txn {
			w := h.Begin(1)
			w.Started(start)
			w.Writes([]Write{{Key: key, Value: value, Since: start}})
			require.Empty(t, h.Record(key, start, start+1))
			w.Committed(start + 1)
			return w
		}
		if w := write("a", "future", 100); ahead {
			w.Ahead()
		}
		read := h.Begin(2)
		read.Started(10)
		read.Until(20)
		read.Saw("a", "future", 10)
		read.Saw("b", "", 10)
		read.Committed(0)
		write("b", "later", 30)
		require.Equal(t, ahead, h.showsSnapshot(read))
	}
}
