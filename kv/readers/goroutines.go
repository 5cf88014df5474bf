package readers

import (
	"slices"
	"sync"
	"time"
)

// idleFor is the time after which a goroutine without work ends. Otherwise those of one burst would stay.
const idleFor = 10 * time.Second

// goroutines keeps the goroutines that have ended their work. A search in the engine needs a deep stack,
// which a new goroutine would have to grow for each read.
type goroutines struct {
	mu sync.Mutex
	// idle has a channel for each goroutine that waits for work. The last one has worked most recently.
	idle   []chan func()
	closed bool
	// running counts the goroutines that have begun before Close.
	running sync.WaitGroup
}

// Go is owner.Go on a goroutine of the pool.
func (p *Pool) Go(owner *sync.WaitGroup, work func()) {
	owner.Add(1)
	p.goroutines.start(func() {
		defer owner.Done()
		work()
	})
}

// Close ends the pool's goroutines, and waits for them. A later call of Go runs its work on a new goroutine,
// which ends with that work.
func (p *Pool) Close() {
	g := &p.goroutines
	defer g.running.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, next := range g.idle {
		close(next)
	}
	g.idle, g.closed = nil, true
}

func (g *goroutines) start(work func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if last := len(g.idle) - 1; last >= 0 {
		g.idle[last] <- work
		g.idle = g.idle[:last]
		return
	}
	if g.closed {
		go work()
	} else {
		g.running.Go(func() { g.run(work) })
	}
}

func (g *goroutines) run(work func()) {
	next, timeout := make(chan func(), 1), time.NewTimer(idleFor)
	defer timeout.Stop()
	for work != nil {
		work()
		g.offer(next)
		timeout.Reset(idleFor)
		select {
		case work = <-next:
		case <-timeout.C:
			g.withdraw(next)
			work = <-next
		}
	}
}

// withdraw removes an idle goroutine and closes its channel, unless it has just got work.
func (g *goroutines) withdraw(next chan func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if at := slices.Index(g.idle, next); at >= 0 {
		g.idle = slices.Delete(g.idle, at, at+1)
		close(next)
	}
}

// offer adds a goroutine to the idle ones, or else closes its channel.
func (g *goroutines) offer(next chan func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed || len(g.idle) == maxReaders {
		close(next)
	} else {
		g.idle = append(g.idle, next)
	}
}
