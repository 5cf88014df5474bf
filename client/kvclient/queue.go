package kvclient

import (
	"context"
	"sync"
)

// queue lets requests take turns, with one line for each name.
type queue[Name comparable] struct {
	mu    sync.Mutex
	lines map[Name]*line
}

type line struct {
	// turns has an element for each request that has a turn. Blocked senders proceed in the order of arrival.
	turns chan struct{}
	// The queue's mu guards these. served counts the calls of noteServed.
	requests, served int
}

// take waits until fewer than width requests have a turn in a line. release ends this request's turn. If ctx
// ends first, the error is errContention if noteServed was called meanwhile, and otherwise that of ctx.
func (q *queue[Name]) take(ctx context.Context, name Name, width int) (release func(), err error) {
	q.mu.Lock()
	l := q.lines[name]
	if l == nil {
		if q.lines == nil {
			q.lines = make(map[Name]*line)
		}
		l = &line{turns: make(chan struct{}, width)}
		q.lines[name] = l
	}
	l.requests++
	served := l.served
	q.mu.Unlock()
	leave := func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if l.requests--; l.requests == 0 {
			delete(q.lines, name)
		}
	}
	select {
	case l.turns <- struct{}{}:
		return func() { <-l.turns; leave() }, nil
	case <-ctx.Done():
		leave()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if l.served > served {
		return nil, errContention
	}
	return nil, ctx.Err()
}

// noteServed records that the cluster has served a request that has its turn in a line.
func (q *queue[Name]) noteServed(name Name) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lines[name].served++
}
