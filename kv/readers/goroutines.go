package readers

import "sync"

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
	for next := make(chan func(), 1); work != nil; work = <-next {
		work()
		g.offer(next)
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
