package watch

import "github.com/shoal-kv/shoal/internal/watchprogress"

func newSorter() watchprogress.Sorter[Change] {
	return watchprogress.Sorter[Change]{Describe: func(c *Change) watchprogress.Item {
		return watchprogress.Item{CommitTS: c.CommitTS, StartTS: c.StartTS, Key: c.Key, Size: c.size()}
	}}
}

// sort holds the changes of a batch back until Resolved has reached them, for Options.Sorted. The caller
// holds mu.
func (w *Watcher) sort(b *Batch) {
	for _, c := range b.Changes {
		w.sorter.Add(c)
	}
	if b.Changes, b.Resolved = w.sorter.Release(b.Resolved); w.options.Held {
		w.sorter.Shrink(w.options.Memory)
	}
	if w.sorter.Bytes > w.options.Memory || w.sorter.Exhausted() {
		w.err, w.sorter = &LimitError{w.options.Memory}, newSorter()
		signal(w.more)
	}
}

// size is the approximate memory of a change.
func (c *Change) size() int { return len(c.Key) + len(c.Value) + len(c.Old) + 128 }
