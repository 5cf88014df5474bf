package watch

import (
	"errors"

	"github.com/shoal-kv/shoal/internal/watchsort"
)

// sort holds the changes of a batch back until Resolved has reached them, for Options.Sorted. The caller
// holds mu.
func (w *Watcher) sort(b *Batch) {
	for _, c := range b.Changes {
		w.sorter.Add(watchsort.Change(c))
	}
	sorted, until, err := w.sorter.Release(b.Resolved)
	b.Changes, b.Resolved = nil, until
	for _, c := range sorted {
		b.Changes = append(b.Changes, Change(c))
	}
	if errors.Is(err, watchsort.ErrLimit) || err == nil && w.sorter.Exhausted() {
		err = &LimitError{w.options.Memory}
	}
	if w.err = err; err != nil {
		w.sorter.Close()
		signal(w.more)
	}
}

// size is the approximate memory of a change.
func (c *Change) size() int { return (*watchsort.Change)(c).Size() }
