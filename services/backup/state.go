package backup

import (
	"bytes"
	"context"
	"slices"

	"github.com/google/btree"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/spill"
)

// A revert needs the rows of a moment in the order of their keys. The full backup has that order, but the log
// has the order of time, and may not fit into memory. So a State reads the log once for each window: the
// least keys whose last changes fit into windowBytes. Most logs need one window.

// windowBytes limits the memory of a window, and changeCost is that of a change beside its key and value.
const windowBytes, changeCost = 48 << 20, 128

// State has the keys of one keyspace's transactions at a moment of a backup. It implements revert.Source, and
// is not safe for concurrent use.
type State struct {
	// moving only reads. It has no cluster and no target.
	moving
	windowBytes, sortBytes int
	// byKey has the bindings of the keys above asked, which is nil until they are sorted (state_expiries.go).
	byKey spill.Sorter
	asked []byte
}

// OpenState returns the state that a restore of a chain would give to a keyspace, or to the keys outside of
// keyspaces. Of the options it uses Changes, Until and Generations. Expiries knows only the selected prefix.
// The caller has checked the log for gaps. After a call of Expiries, it must close the state.
func OpenState(ctx context.Context, chain []*Manifest, of Selection, o RestoreOptions) (*State, error) {
	o.Keyspace = of.Keyspace
	s := &State{windowBytes: windowBytes, sortBytes: sortBytes}
	s.restoring, s.Prefix = restoring{RestoreOptions: o, chain: chain}, of.Prefix
	switch err := s.chooseSource(ctx); {
	case err != nil:
		return nil, err
	case s.source == of.Keyspace:
	case s.source == "":
		return nil, errors.Errorf("the backup has no keyspaces, and so no keyspace %q", of.Keyspace)
	default:
		return nil, errors.Errorf("the backup has only the keyspace %q: name it with --keyspace", s.source)
	}
	for _, m := range chain {
		if slices.Contains(m.Restoring, s.source) {
			return nil, errors.New(m.Partial() + "; choose another backup")
		}
	}
	return s, nil
}

// Timestamp implements revert.Source.
func (s *State) Timestamp() uint64 { return max(s.Until, s.chain[len(s.chain)-1].Timestamp) }

// Rows implements revert.Source. It may notice that a file is damaged only after it has visited the file's
// rows.
func (s *State) Rows(ctx context.Context, keys keyrange.Range, visit func(key, value []byte) error) error {
	w, err := s.readWindow(ctx, keys)
	if err != nil {
		return err
	}
	// upTo visits the changes up to a key, or all of them. It reports whether that key has a change.
	upTo := func(key []byte, all bool) (changed bool, err error) {
		for err == nil {
			next, found := w.changes.Min()
			switch {
			case !found && w.partial:
				w, err = s.readWindow(ctx, keyrange.Range{Start: w.End, End: keys.End})
			case !found || !all && bytes.Compare(next.Key, key) > 0:
				return changed, nil
			default:
				w.changes.DeleteMin()
				changed = bytes.Equal(next.Key, key)
				if !next.Delete {
					err = visit(next.Key, next.Value)
				}
			}
		}
		return false, err
	}
	err = s.readFilesOf(ctx, s.chain[:1], keys, func(row Row) error {
		if !keys.Contains(row.Key) {
			return nil
		}
		if changed, err := upTo(row.Key, false); changed || err != nil {
			return err
		}
		return visit(row.Key, row.Value)
	})
	if err == nil {
		_, err = upTo(nil, true)
	}
	return err
}

// window has the last change of each key in a range that has changed after the full backup.
type window struct {
	keyrange.Range
	changes *btree.BTreeG[*Row]
	// free is the memory that remains. partial is set if the range was shortened to fit.
	free    int
	partial bool
}

// readWindow returns the window with which a range begins.
func (s *State) readWindow(ctx context.Context, keys keyrange.Range) (*window, error) {
	const degree = 16
	w := &window{Range: keys, free: s.windowBytes}
	w.changes = btree.NewG(degree, func(a, b *Row) bool { return bytes.Compare(a.Key, b.Key) < 0 })
	add := func(row Row) error {
		w.add(row)
		return nil
	}
	if err := s.readFilesOf(ctx, s.chain[1:], keys, add); err != nil {
		return nil, err
	}
	return w, s.eachChange(ctx, add)
}

// eachChange calls take for the changes of the keyspace in the log, if there is one.
func (s *State) eachChange(ctx context.Context, take func(Row) error) error {
	if s.Changes == nil {
		return nil
	}
	return s.Changes.bySpace(ctx, s.Until, func(keyspace string, row Row) error {
		if keyspace != s.source {
			return nil
		}
		return take(row)
	})
}

// add records a change, and drops the greatest keys while the window is too large.
func (w *window) add(row Row) {
	if !w.Contains(row.Key) {
		return
	}
	cost := func(r *Row) int { return len(r.Key) + len(r.Value) + changeCost }
	change := &Row{Key: bytes.Clone(row.Key), Value: bytes.Clone(row.Value), Delete: row.Delete}
	if old, replaced := w.changes.ReplaceOrInsert(change); replaced {
		w.free += cost(old)
	}
	for w.free -= cost(change); w.free < 0 && w.changes.Len() > 1; {
		last, _ := w.changes.DeleteMax()
		w.End, w.partial, w.free = last.Key, true, w.free+cost(last)
	}
}
