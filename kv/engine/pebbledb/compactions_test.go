package pebbledb

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"
)

// backlog is an engine with pending compactions. Like pebble, it asks once when it has work, and then waits
// for a call.
type backlog struct {
	c *compactions

	allowed, asked atomic.Int64
	// slow is the duration of GetWaitingCompaction.
	slow atomic.Int64

	mu               sync.Mutex
	running, waiting int
}

func (b *backlog) GetAllowedWithoutPermission() int { return int(b.allowed.Load()) }

func (b *backlog) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	time.Sleep(time.Duration(b.slow.Load()))
	b.asked.Add(1)
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting > 0, pebble.WaitingCompaction{}
}

func (b *backlog) Schedule(pebble.CompactionGrantHandle) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting == 0 {
		return false
	}
	b.waiting--
	b.running++
	return true
}

// add adds a compaction.
func (b *backlog) add() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting > 0 {
		b.waiting++
	} else if ok, _ := b.c.TrySchedule(); ok {
		b.running++
	} else {
		b.waiting++
	}
}

func (b *backlog) end() {
	b.mu.Lock()
	b.running--
	b.mu.Unlock()
	b.c.Done()
}

func (b *backlog) state() [2]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return [2]int{b.running, b.waiting}
}

func inBacklog(t *testing.T, test func(t *testing.T, b *backlog)) {
	synctest.Test(t, func(t *testing.T) {
		b := &backlog{c: newCompactions()}
		b.allowed.Store(1)
		b.c.Register(2, b)
		test(t, b)
	})
}

// A compaction that gets no permission begins when another one ends. There are never more compactions than
// allowed.
func TestCompactionsFollowEachOther(t *testing.T) {
	inBacklog(t, func(t *testing.T, b *backlog) {
		for range 3 {
			b.add()
		}
		require.Equal(t, [2]int{1, 2}, b.state())
		b.end()
		require.Equal(t, [2]int{1, 1}, b.state())
		b.end()
		require.Equal(t, [2]int{1, 0}, b.state())
		b.end()
		require.Equal(t, [2]int{0, 0}, b.state())
		b.add()
		require.Equal(t, [2]int{1, 0}, b.state())
		b.c.Unregister()
	})
}

// A waiting compaction also begins when the limit rises: at once if the engine reports it, otherwise soon.
func TestWaitingCompactionsAreSeen(t *testing.T) {
	inBacklog(t, func(t *testing.T, b *backlog) {
		for range 4 {
			b.add()
		}
		b.allowed.Store(2)
		b.c.UpdateGetAllowedWithoutPermission()
		synctest.Wait()
		require.Equal(t, [2]int{2, 2}, b.state())
		b.allowed.Store(3)
		time.Sleep(2 * lookAgain)
		synctest.Wait()
		require.Equal(t, [2]int{3, 1}, b.state())
		time.Sleep(time.Hour)
		b.allowed.Store(4)
		time.Sleep(2 * lookAgain)
		synctest.Wait()
		require.Equal(t, [2]int{4, 0}, b.state())
		b.c.Unregister()
	})
}

// An engine is not called while it has no work, or while all its compactions run.
func TestIdleEngineIsLeftAlone(t *testing.T) {
	inBacklog(t, func(t *testing.T, b *backlog) {
		b.c.UpdateGetAllowedWithoutPermission()
		time.Sleep(time.Hour)
		require.LessOrEqual(t, b.asked.Load(), int64(1), "the first limit is news")
		b.allowed.Store(2)
		b.add()
		b.add()
		b.add()
		b.end()
		b.end()
		b.end()
		time.Sleep(time.Second)
		before := b.asked.Load()
		time.Sleep(time.Hour)
		require.Equal(t, before, b.asked.Load())
		b.c.Unregister()
	})
}

// The engine is not called after Unregister has returned: Unregister waits for a call in progress, and a
// timer that was set does nothing.
func TestClosedEngineIsNotCalled(t *testing.T) {
	inBacklog(t, func(t *testing.T, b *backlog) {
		b.add()
		b.add()
		b.slow.Store(int64(time.Second))
		b.allowed.Store(2)
		time.Sleep(lookAgain + lookAgain/2) // now lookRound is calling the engine
		b.c.Unregister()
		require.EqualValues(t, 1, b.asked.Load())
		b.end()
		ok, _ := b.c.TrySchedule()
		require.False(t, ok)
		time.Sleep(time.Hour)
		require.EqualValues(t, 1, b.asked.Load())
	})
}

func TestCompactionsFollowTheCores(t *testing.T) {
	for cores, want := range map[int][3]int{0: {1, 2, 2}, 2: {1, 2, 2}, 6: {1, 2, 3}, 16: {4, 5, 8}} {
		d := &DB{opts: Options{Cores: cores}, disk: new(disk)}
		usual, most := d.concurrentCompactions()
		d.writesBlobs.Store(true)
		withBlobs, _ := d.concurrentCompactions()
		require.Equal(t, want, [3]int{usual, withBlobs, most}, "%d cores", cores)
	}
}
