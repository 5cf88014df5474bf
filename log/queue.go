package log

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
)

const (
	// queueLimit is the size of the lines that may wait, in bytes.
	queueLimit = 4 << 20
	// linePatience is how long a caller waits for its line. After it has given up, no caller waits for
	// linePause, nor until the queue is empty.
	linePatience = 10 * time.Millisecond
	linePause    = time.Second
	// syncPatience is how long Sync, Reopen and Close wait for the queue.
	syncPatience = 2 * time.Second
	// blockedAfter is the duration of one write from which the destination counts as blocked.
	blockedAfter = 5 * time.Second
)

// queue writes lines to a destination that may block or fail: a pipe whose reader has stopped, a terminal
// after Ctrl-S, a full disk. A direct write would stop each goroutine that logs, and with it the store.
//
// Callers still wait for their lines while the destination is fast, so that a panic or a kill loses none of
// the lines before it. Lines that do not fit into the queue, or whose write fails, are dropped and counted.
// The goroutine that writes exists only while lines wait.
type queue struct {
	to io.Writer
	// notice returns the line that reports dropped lines. failed, if not nil, gets the first error of a write.
	notice func(dropped uint64) []byte
	failed func(error)

	dropped  atomic.Uint64
	reported atomic.Uint64 // the part of dropped that a notice has named
	// writing is the beginning of the write in progress, or nil.
	writing atomic.Pointer[time.Time]

	mu      sync.Mutex
	waiting []queued
	bytes   int
	running bool      // drain runs
	behind  bool      // a caller has given up since drain began
	gaveUp  time.Time // when the last caller did
}

// queued is a line, or an action between two lines.
type queued struct {
	line   []byte
	action func() error
	done   chan error
}

// Write implements io.Writer. It never fails.
func (q *queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	if q.bytes > 0 && q.bytes+len(line) > queueLimit {
		q.dropped.Add(1)
		q.mu.Unlock()
		return len(line), nil
	}
	done := q.add(queued{line: bytes.Clone(line)})
	patient := !q.behind && time.Since(q.gaveUp) > linePause
	q.mu.Unlock()
	if patient && wait(done, linePatience) != nil {
		q.mu.Lock()
		q.behind, q.gaveUp = q.running, time.Now()
		q.mu.Unlock()
	}
	return len(line), nil
}

// Sync waits until the earlier lines are written.
func (q *queue) Sync() error { return q.do(func() error { return nil }) }

// do performs an action after the earlier lines are written. After errBlocked, it may still be performed.
func (q *queue) do(action func() error) error {
	q.mu.Lock()
	done := q.add(queued{action: action})
	q.mu.Unlock()
	return wait(done, syncPatience)
}

// add returns the channel for the item's result. The caller holds mu.
func (q *queue) add(item queued) <-chan error {
	item.done = make(chan error, 1)
	q.waiting, q.bytes = append(q.waiting, item), q.bytes+len(item.line)
	if !q.running {
		q.running = true
		go q.drain()
	}
	return item.done
}

var errBlocked = errors.NewNoStackError("the log's destination accepts no lines")

func wait(done <-chan error, patience time.Duration) error {
	select {
	case err := <-done:
		return err
	case <-time.After(patience):
		return errBlocked
	}
}

// drain handles the items in their order, until none is left.
func (q *queue) drain() {
	for written := 0; ; {
		q.mu.Lock()
		items := q.waiting
		q.waiting, q.bytes = nil, q.bytes-written
		if len(items) == 0 {
			q.running, q.behind = false, false
			q.mu.Unlock()
			return
		}
		q.mu.Unlock()
		written = 0
		for _, item := range items {
			var err error
			if item.action != nil {
				err = item.action()
			} else {
				q.write(item.line)
			}
			written += len(item.line)
			item.done <- err
		}
	}
}

// write writes a line, and then reports the lines that were dropped.
func (q *queue) write(line []byte) {
	began := time.Now()
	q.writing.Store(&began)
	defer q.writing.Store(nil)
	if _, err := q.to.Write(line); err != nil {
		q.dropped.Add(1)
		if q.failed != nil {
			q.failed(err)
			q.failed = nil
		}
		return
	}
	if dropped := q.dropped.Load(); dropped > q.reported.Load() {
		if _, err := q.to.Write(q.notice(dropped - q.reported.Load())); err == nil {
			q.reported.Store(dropped)
		}
	}
}

// blocked reports whether the destination hangs, or has accepted no line since one was dropped.
func (q *queue) blocked(now time.Time) bool {
	began := q.writing.Load()
	return began != nil && now.Sub(*began) >= blockedAfter || q.dropped.Load() > q.reported.Load()
}
