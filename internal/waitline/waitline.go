// Package waitline lets the goroutines of a process take turns, in the order of their arrival.
package waitline

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Lines has a line for each name at which goroutines have a turn or wait. The zero value is ready for use.
type Lines[Name comparable] struct {
	mu     sync.Mutex
	byName map[Name]*line
	// count is the size of byName. Most programs have no contention, and need not lock mu in Len.
	count atomic.Int32
}

type line struct {
	// admitted counts the places that have a turn, and served the calls of NoteServed.
	width, admitted, served int
	waiting                 list.List
}

// Place is the place of one goroutine in a line.
type Place[Name comparable] struct {
	Name  Name
	lines *Lines[Name]
	line  *line
	// ready is nil if the place has had a turn from the start. waiting is nil once it has a turn.
	ready   chan struct{}
	waiting *list.Element
	served  int
	// arrived is zero unless the line is ordered by it.
	arrived time.Time
}

// Join returns the last place of a line in which width places have a turn at a time. The caller must call
// Leave once.
func (ls *Lines[Name]) Join(name Name, width int) *Place[Name] {
	return ls.JoinAt(name, width, time.Time{})
}

// JoinAt is Join, but the place precedes the waiting ones that have arrived later.
func (ls *Lines[Name]) JoinAt(name Name, width int, arrived time.Time) *Place[Name] {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.byName == nil {
		ls.byName = make(map[Name]*line)
	}
	l := ls.byName[name]
	if l == nil {
		l = &line{width: width}
		ls.byName[name] = l
		ls.count.Add(1)
	}
	p := &Place[Name]{Name: name, lines: ls, line: l, served: l.served, arrived: arrived}
	if l.admitted < l.width {
		l.admitted++
		return p
	}
	p.ready, p.waiting = make(chan struct{}), l.waiting.PushBack(p)
	for e := p.waiting.Prev(); e != nil && e.Value.(*Place[Name]).arrived.After(arrived); e = p.waiting.Prev() {
		l.waiting.MoveBefore(p.waiting, e)
	}
	return p
}

// Take returns a place that has the only turn of its line, or nil if ctx ends first.
func (ls *Lines[Name]) Take(ctx context.Context, name Name) *Place[Name] {
	p := ls.Join(name, 1)
	if p.Wait(ctx) {
		return p
	}
	p.Leave()
	return nil
}

// Len returns the number of places in a line.
func (ls *Lines[Name]) Len(name Name) int {
	if ls.count.Load() == 0 {
		return 0
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.byName[name]; l != nil {
		return l.admitted + l.waiting.Len()
	}
	return 0
}

// NoteServed records that a line makes progress. The caller must have a place in it.
func (ls *Lines[Name]) NoteServed(name Name) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.byName[name].served++
}

// OthersServed reports whether NoteServed was called since Join.
func (p *Place[Name]) OthersServed() bool {
	p.lines.mu.Lock()
	defer p.lines.mu.Unlock()
	return p.line.served > p.served
}

// Ready returns a channel that is closed at the place's turn, or nil if Join has given it a turn.
func (p *Place[Name]) Ready() <-chan struct{} { return p.ready }

// Wait reports whether the place gets its turn before ctx ends. A free turn needs no time.
func (p *Place[Name]) Wait(ctx context.Context) bool {
	if p.ready == nil {
		return true
	}
	select {
	case <-p.ready:
		return true
	case <-ctx.Done():
		return false
	}
}

// Admit gives the place a turn at once, beside those that have one.
func (p *Place[Name]) Admit() {
	p.lines.mu.Lock()
	defer p.lines.mu.Unlock()
	p.admit()
}

func (p *Place[Name]) admit() {
	if p.waiting != nil {
		p.line.waiting.Remove(p.waiting)
		p.waiting = nil
		p.line.admitted++
		close(p.ready)
	}
}

// Leave gives the place up, and passes its turn on. It does nothing for nil.
func (p *Place[Name]) Leave() {
	if p == nil {
		return
	}
	p.lines.mu.Lock()
	defer p.lines.mu.Unlock()
	p.admit() // so that it counts like any other
	p.line.admitted--
	if next := p.line.waiting.Front(); next != nil && p.line.admitted < p.line.width {
		next.Value.(*Place[Name]).admit()
	}
	if p.line.admitted == 0 {
		delete(p.lines.byName, p.Name)
		p.lines.count.Add(-1)
	}
}
