package pebbledb

import (
	"sync"
	"sync/atomic"

	"github.com/shoal-kv/shoal/internal/wait"
)

// pacing makes flushes and compactions rest between their blocks (Options.Paced).
//
// Rests may only spread the work over the time in which the next memtable fills. Otherwise memtables and the
// tables of level 0 would pile up, until the engine stops writes. So if a memtable ends, because it is full
// or must be flushed, while tables are still being written, nothing rests until a later one ends after all
// that work.
type pacing struct {
	// wanted is Options.Paced.
	wanted func() bool
	// writing counts the open files of flushes and compactions.
	writing atomic.Int64
	behind  atomic.Bool

	// mu is held during a rest, so all files rest together. With a pacer for each file, a table would take the
	// rests of its blob file for work.
	mu    sync.Mutex
	pacer wait.Pacer
}

// beginFile counts a new file. The time in which the engine has written none is no work.
func (p *pacing) beginFile() {
	if p.writing.Add(1) == 1 {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.pacer = wait.Pacer{}
	}
}

func (p *pacing) endFile() { p.writing.Add(-1) }

// endMemTable is called when the engine begins a new memtable.
func (p *pacing) endMemTable() { p.behind.Store(p.writing.Load() > 0) }

// pace precedes each block of a flush or compaction. On a full disk it never waits, because compactions may
// free space.
func (d *disk) pace() {
	p := &d.pacing
	if p.wanted == nil || !p.wanted() || p.behind.Load() || d.full.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pacer.Step()
}
