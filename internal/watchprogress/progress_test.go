package watchprogress

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// registered is a feed with the range of its region.
type registered struct {
	*Feed
	start, end []byte
}

// Regions split, merge and move in any order, feeds end and begin again, and repeat what they sent before.
// Each change is returned exactly once, and none is missing below the progress.
func TestRangesAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const keys = 20
		key := func(i int) []byte { return fmt.Appendf(nil, "k%02d", i) }
		r := New(key(2), key(18), 10)
		now, last := time.Unix(0, 0), uint64(10)
		changes := make(map[uint64]int) // the key of each change, by timestamp
		returned := make(map[uint64]bool)
		var feeds []*registered
		sent := make(map[*registered]uint64)
		deliver := func(f *registered, until uint64) {
			for ts := sent[f] + 1; ts <= until; ts++ {
				k, ok := changes[ts]
				if !ok || string(key(k)) < string(f.start) || string(key(k)) >= string(f.end) {
					continue
				}
				if f.IsNew(key(k), ts) {
					require.False(t, returned[ts], "%d is returned again", ts)
					returned[ts] = true
				}
			}
			sent[f] = until
		}
		for range rapid.IntRange(10, 100).Draw(t, "steps") {
			now = now.Add(time.Second)
			switch rapid.IntRange(0, 5).Draw(t, "step") {
			case 0, 1:
				last++
				changes[last] = rapid.IntRange(0, keys-1).Draw(t, "key")
			case 2:
				from := rapid.IntRange(0, keys-2).Draw(t, "from")
				f := &registered{Feed: new(Feed), start: key(from), end: key(rapid.IntRange(from+1, keys-1).Draw(t, "to"))}
				if checkpoint, ok := r.Assign(f.Feed, f.start, f.end); ok {
					sent[f] = checkpoint
					feeds = append(feeds, f)
				}
			case 3, 4:
				if len(feeds) == 0 {
					continue
				}
				f := rapid.SampledFrom(feeds).Draw(t, "feed")
				until := rapid.Uint64Range(sent[f], last).Draw(t, "until")
				deliver(f, until)
				if rapid.Bool().Draw(t, "resolve") {
					r.Resolve(f.Feed, until)
				}
			case 5:
				if len(feeds) > 0 {
					i := rapid.IntRange(0, len(feeds)-1).Draw(t, "ends")
					r.Release(feeds[i].Feed, now)
					feeds = append(feeds[:i], feeds[i+1:]...)
				}
			}
			at := r.spans[0].Start
			for _, s := range r.spans {
				require.Equal(t, at, s.Start, "a gap")
				at = s.End
			}
			require.Equal(t, key(18), at)
			for ts, k := range changes {
				require.True(t, returned[ts] || ts > r.Least() || k < 2 || k >= 18, "%d is missing at %d", ts, r.Least())
			}
		}
	})
}

// A range that fails again and again is tried less often.
func TestPauses(t *testing.T) {
	r := New(nil, nil, 1)
	now := time.Unix(100, 0)
	var pauses []time.Duration
	for range 8 {
		s, _ := r.Due(now)
		require.NotNil(t, s)
		f := new(Feed)
		_, ok := r.Assign(f, nil, nil)
		require.True(t, ok)
		r.Release(f, now)
		_, next := r.Due(now)
		pauses = append(pauses, next.Sub(now))
		now = next
	}
	require.Equal(t, firstPause, pauses[0])
	require.Equal(t, 2*firstPause, pauses[1])
	require.Equal(t, lastPause, pauses[7])
}

// While the resolved timestamp does not move, the remembered changes stay within the limit.
func TestRememberedChangesHaveALimit(t *testing.T) {
	r, f := New(nil, nil, 10), new(Feed)
	r.Limit = 100 * seenCost
	r.Assign(f, nil, nil)
	for i := range uint64(1000) {
		require.True(t, f.IsNew(fmt.Append(nil, i), 11+i))
		require.LessOrEqual(t, len(r.spans[0].seen), 101)
	}
	require.True(t, f.MayRepeat())
	r.Resolve(f, 1010)
	require.False(t, f.MayRepeat())
	require.Zero(t, r.remembered)
}
