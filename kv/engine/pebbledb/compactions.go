package pebbledb

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// lookAgain is the time after which a waiting compaction is considered again if no other ends earlier.
const lookAgain = 100 * time.Millisecond

// compactions decides how many compactions of an engine run at the same time: as many as pebble allows for
// its present backlog. Pebble's own scheduler of this kind polls ten times a second even in an idle engine,
// which causes a third of an idle store's wake-ups. This one polls only while compactions wait or fill the
// limit.
//
// Pebble holds its own lock when it calls TrySchedule and UpdateGetAllowedWithoutPermission, and takes this
// lock in GetWaitingCompaction and Schedule. Therefore the last two are called without mu.
type compactions struct {
	db pebble.DBForCompaction
	// held, if not nil, reports whether no compaction may begin now.
	held func() bool

	mu      sync.Mutex
	running int
	// allowed is the latest known limit.
	allowed int
	// granting is true while a goroutine offers permissions to the engine. Only one does at a time, so that no
	// permission is given twice.
	granting bool
	granted  sync.Cond
	closed   bool
	// look calls lookRound once after each reset. It is not reset while no compaction waits and fewer run than
	// are allowed.
	look *time.Timer
}

var (
	_ pebble.CompactionScheduler   = (*compactions)(nil)
	_ pebble.CompactionGrantHandle = (*compactions)(nil)
)

func newCompactions() *compactions {
	c := &compactions{}
	c.granted.L = &c.mu
	return c
}

// Register sets the engine. It must be called first.
func (c *compactions) Register(_ int, db pebble.DBForCompaction) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.db = db
	c.look = time.AfterFunc(lookAgain, c.lookRound)
	c.look.Stop()
}

// Unregister returns when the engine will not be called again.
func (c *compactions) Unregister() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.look.Stop()
	for c.granting {
		c.granted.Wait()
	}
}

// TrySchedule gives permission for one compaction, or makes it wait.
func (c *compactions) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false, nil
	}
	if c.free() <= 0 {
		c.look.Reset(lookAgain)
		return false, nil
	}
	c.running++
	return true, c
}

// UpdateGetAllowedWithoutPermission informs the scheduler, after a flush, that more compactions may be
// allowed.
func (c *compactions) UpdateGetAllowedWithoutPermission() {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.allowed
	if free := c.free(); free > 0 && c.allowed > before && !c.closed {
		c.look.Reset(0)
	}
}

// Done ends a compaction, and offers its permission to the next one.
func (c *compactions) Done() {
	c.mu.Lock()
	c.running--
	c.mu.Unlock()
	c.lookRound()
}

// Started is required for a permission. It does nothing.
func (c *compactions) Started() {}

// MeasureCPU is required for a permission. It does nothing.
func (c *compactions) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats is required for a permission. It does nothing.
func (c *compactions) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// free returns how many more compactions may run. The caller holds mu.
func (c *compactions) free() int {
	if c.held != nil && c.held() {
		return 0
	}
	c.allowed = c.db.GetAllowedWithoutPermission()
	return c.allowed - c.running
}

// lookRound offers the engine all free permissions. If a compaction still waits, it sets the timer for the
// next round.
func (c *compactions) lookRound() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.granting && !c.closed {
		c.granted.Wait()
	}
	if c.closed {
		return
	}
	c.granting = true
	waits := true
	for waits && !c.closed && c.free() > 0 {
		c.running++ // counted first, because TrySchedule may run meanwhile
		c.mu.Unlock()
		waits = c.offer()
		c.mu.Lock()
		if !waits {
			c.running--
		}
	}
	// A compaction that gets no permission after this point sets the timer itself.
	if waits && !c.closed {
		c.look.Reset(lookAgain)
	}
	c.granting = false
	c.granted.Broadcast()
}

// canceledCompaction is the text of a panic in pebble's Schedule. Pebble remembers the waiting compaction
// that it has chosen, even if that is a manual one whose context ends. Schedule then forgets it, panics
// before any other change, and releases its locks. So the permission can be offered again.
const canceledCompaction = "did not find manual compaction"

// offer gives the engine a permission if a compaction waits.
func (c *compactions) offer() (taken bool) {
	defer func() {
		switch cause := recover(); {
		case cause == nil:
		case strings.Contains(fmt.Sprint(cause), canceledCompaction):
			taken = c.offer()
		default:
			panic(cause)
		}
	}()
	waiting, _ := c.db.GetWaitingCompaction()
	return waiting && c.db.Schedule(c)
}
