package request

import (
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/internal/newest"
	"github.com/shoal-kv/shoal/kv/storage"
)

// sharedSnapshot is the snapshot for the commands of a TaskSet, which run one after the other. They also
// share the iterator over all commit records, because opening one costs as much as a search.
type sharedSnapshot struct {
	storage.Snapshot
	records sharedIterator
}

// NewIterator returns the shared iterator, or a separate one for a command that does not read key by key.
// The engine may reuse that one for the next scan.
func (s *sharedSnapshot) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	if !opts.KeyByKey || opts.KeyOnly || opts.NewerThan > 0 {
		opts.Reuse = cf == engine.Write
		return s.Snapshot.NewIterator(cf, opts)
	}
	if s.records.Iterator == nil {
		it, err := s.Snapshot.NewIterator(cf, opts)
		if err != nil {
			return nil, err
		}
		s.records.Iterator = it
	}
	s.records.SetLimit(nil) // that of the previous command
	return &s.records, nil
}

// CountRead implements storage.ReadCounter.
func (s *sharedSnapshot) CountRead(key []byte, size int) { storage.CountRead(s.Snapshot, key, size) }

// NewestChanges implements newest.Snapshot.
func (s *sharedSnapshot) NewestChanges() newest.View { return newest.Of(s.Snapshot) }

// Close does nothing: the task set closes the snapshot.
func (s *sharedSnapshot) Close() error { return nil }

// end closes the iterator, and returns its error. The commands that the error concerns have failed already.
func (s *sharedSnapshot) end() error {
	it := s.records.Iterator
	if it == nil {
		return nil
	}
	s.records.Iterator = nil
	return it.Close()
}

type sharedIterator struct{ engine.Iterator }

// Close keeps the iterator open. It returns an error, because a failed iterator looks like an exhausted one.
func (i *sharedIterator) Close() error { return i.Err() }
