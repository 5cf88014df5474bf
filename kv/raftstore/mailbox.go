package raftstore

import (
	"slices"
	"sync"
)

// mailbox is a queue with one reader, which takes all items at once. Writes never block. Mail that may be
// dropped or rejected uses tryPut. Completions use put, and the operations in progress limit their number.
type mailbox[T any] struct {
	mu     sync.Mutex
	items  []T
	limit  int
	closed bool
	// corks counts the calls of cork that have had no uncork yet.
	corks int
	// wake has a token while there are items that the reader has not seen, unless putCorkable lets them wait.
	wake chan struct{}
}

func newMailbox[T any](limit int) *mailbox[T] {
	return &mailbox[T]{limit: limit, wake: make(chan struct{}, 1)}
}

// put appends items, also beyond the limit. It returns false if the mailbox is closed.
func (b *mailbox[T]) put(items ...T) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	b.items = append(b.items, items...)
	b.signal()
	return true
}

// putCorkable is like put, but it does not wake the reader while the mailbox is corked. A reader that
// wakes for another reason takes the item too.
func (b *mailbox[T]) putCorkable(item T) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	b.items = append(b.items, item)
	if b.corks == 0 {
		b.signal()
	}
	return true
}

func (b *mailbox[T]) cork() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.corks++
}

// uncork wakes the reader even if other corks remain. Otherwise overlapping corks could starve it.
func (b *mailbox[T]) uncork() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.corks--
	if len(b.items) > 0 {
		b.signal()
	}
}

// tryPut appends item unless the limit is reached or the mailbox is closed.
func (b *mailbox[T]) tryPut(item T) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || len(b.items) >= b.limit {
		return false
	}
	b.items = append(b.items, item)
	b.signal()
	return true
}

// tryPutAll appends as many of the items as the limit allows, and returns how many it refused. The reader
// takes them all at once.
func (b *mailbox[T]) tryPutAll(items []T) (refused int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return len(items)
	}
	fit := min(len(items), max(0, b.limit-len(b.items)))
	b.items = append(b.items, items[:fit]...)
	b.signal()
	return len(items) - fit
}

func (b *mailbox[T]) signal() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// take removes and returns all items. The mailbox uses the memory of space for the next ones.
func (b *mailbox[T]) take(space []T) []T {
	clear(space)
	b.mu.Lock()
	defer b.mu.Unlock()
	items := b.items
	b.items = space[:0]
	return items
}

// takeFirst moves the oldest item, if there is one, to the end of a list.
func (b *mailbox[T]) takeFirst(list []T) []T {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(1, len(b.items))
	list = append(list, b.items[:n]...)
	b.items = slices.Delete(b.items, 0, n)
	return list
}

// waiting reports whether there is an item to take.
func (b *mailbox[T]) waiting() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.items) > 0
}

// close makes the mailbox refuse all later items. The items in it can still be taken.
func (b *mailbox[T]) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.signal()
}
