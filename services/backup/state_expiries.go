package backup

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/spill"
)

// A revert asks for the expiries of keys in the order of these keys. But a backup has the bindings in the
// order of their names, which are digests, and there may be one for each key. So a State sorts twice, in
// temporary files: first all that the backups and the log record about each name, and then the bindings
// that remain by their keys.

// sortBytes is the memory of each sort.
const sortBytes = 16 << 20

// Expiries implements revert.Source. It reads the bindings of all keys with the prefix at its first call, and
// again if the keys do not follow those of the last call.
func (s *State) Expiries(ctx context.Context, rows []keyclient.Row) (map[string]lease.Expiry, error) {
	ends := make(map[string]lease.Expiry)
	for _, row := range rows {
		if s.asked == nil || bytes.Compare(row.Key, s.asked) <= 0 {
			if err := s.sortBindings(ctx); err != nil {
				return nil, err
			}
		}
		s.asked = append(s.asked[:0], row.Key...)
		for key := s.byKey.Min(); key != nil && bytes.Compare(key, row.Key) <= 0; key = s.byKey.Min() {
			value, err := s.byKey.Pop()
			if err != nil {
				return nil, err
			}
			if end := lease.ExpiryOf(value, row.Key, row.Value); end != (lease.Expiry{}) {
				ends[string(row.Key)] = end
			}
		}
	}
	return ends, nil
}

// Close deletes the temporary files.
func (s *State) Close() { s.byKey.Close() }

// The kinds of the records of the first sort. A version follows the kind.
const (
	// bindingRecord is a row or a change of a binding, and continues with its value.
	bindingRecord = iota
	// outdatedRecord is a name in Manifest.Outdated.
	outdatedRecord
	// writeRecord is a change of the bound key.
	writeRecord
)

// sortBindings fills byKey with the values of the bindings that are not outdated.
func (s *State) sortBindings(ctx context.Context) error {
	s.Close()
	s.byKey, s.asked = spill.Sorter{Memory: s.sortBytes}, nil
	byName := spill.Sorter{Memory: s.sortBytes}
	defer byName.Close()
	if err := s.recordBindings(ctx, &byName); err != nil {
		return err
	}
	saved := make(lease.Saved)
	for name := byName.Min(); name != nil && ctx.Err() == nil; name = byName.Min() {
		var key, value []byte
		for clear(saved); bytes.Equal(byName.Min(), name); {
			record, err := byName.Pop()
			if err != nil {
				return err
			}
			switch row := (lease.Row{Key: name, Version: binary.BigEndian.Uint64(record[1:]), Value: record[9:]}); record[0] {
			case bindingRecord:
				saved.Add(row, s.Prefix)
				key, value = lease.BoundKey(row), row.Value
			case outdatedRecord:
				saved.Outdate([]string{string(row.Value)})
			case writeRecord:
				saved.NoteWrite(key, row.Version)
			}
		}
		if key != nil && len(saved.Deletions()) == 0 {
			if err := s.byKey.Put(key, value); err != nil {
				return err
			}
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return s.byKey.Flush()
}

// recordBindings adds the records for the keys with the prefix, in the order that lease.Saved requires. The
// key of each record is that of the binding's row.
func (s *State) recordBindings(ctx context.Context, byName *spill.Sorter) error {
	var record []byte
	put := func(name []byte, kind byte, version uint64, value []byte) error {
		record = append(binary.BigEndian.AppendUint64(append(record[:0], kind), version), value...)
		return byName.Put(name, record)
	}
	bindings, found := lease.Bindings(), false
	addBinding := func(row Row) error {
		if !bindings.Contains(row.Key) {
			return nil
		}
		if row.Delete {
			row.Value = nil
		}
		key := lease.BoundKey(lease.Row{Key: row.Key, Value: row.Value})
		selected := key != nil && bytes.HasPrefix(key, s.Prefix)
		if found = found || selected; !selected && (key != nil || !found) {
			return nil
		}
		return put(row.Key, bindingRecord, row.Version, row.Value)
	}
	if err := s.readFiles(ctx, bindings, addBinding); err != nil {
		return err
	}
	for _, name := range s.chain[len(s.chain)-1].Outdated[s.source] {
		if err := put(append(lease.Bindings().Start, name...), outdatedRecord, 0, []byte(name)); err != nil {
			return err
		}
	}
	if err := s.eachChange(ctx, addBinding); err != nil || !found {
		return err
	}
	err := s.eachChange(ctx, func(row Row) error {
		if !bytes.HasPrefix(row.Key, s.Prefix) {
			return nil
		}
		return put(lease.BindingKey(row.Key), writeRecord, row.Version, nil)
	})
	if err != nil {
		return err
	}
	return byName.Flush()
}
