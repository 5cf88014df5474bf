package backup

import (
	"bytes"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// space is a set of keys that one client reads and writes: the raw keys or the transactions of a keyspace, or
// all keys of API version 1. A backup has its rows by space, so a restore can load a space into another one.
type space struct {
	// data is RawData or TxnData.
	data registration.Data
	// keyspace is the name of the keyspace, and id its ID. API version 1 has neither.
	keyspace string
	id       uint32
}

func (s space) mode() keyspace.Mode {
	if s.data == registration.RawData {
		return keyspace.Raw
	}
	return keyspace.Txn
}

// prefix returns the bytes that precede the users' keys.
func (s space) prefix() []byte {
	if s.keyspace == "" {
		return nil
	}
	return keyspace.Prefix(s.mode(), s.id)
}

// plain reports whether stores keep the users' keys unchanged.
func (s space) plain() bool { return s.keyspace == "" && s.data == registration.RawData }

// stored returns a user's key as stores keep it.
func (s space) stored(key []byte) []byte {
	if s.plain() {
		return key
	}
	return keys.EncodeBytes(nil, append(s.prefix(), key...))
}

// user is the inverse of stored. The key may be in buf, and is valid until the next call with the same one.
func (s space) user(buf *[]byte, stored []byte) (key []byte, err error) {
	if s.plain() {
		return stored, nil
	}
	if *buf, _, err = keys.DecodeBytes((*buf)[:0], stored); err != nil {
		return nil, err
	}
	key, found := bytes.CutPrefix(*buf, s.prefix())
	if !found {
		return nil, errors.Errorf("key %X does not belong to keyspace %q", *buf, s.keyspace)
	}
	return key, nil
}

// layout returns the form of stored values. ttl is set if raw values of API version 1 have an expiry.
func (s space) layout(ttl bool) keyspace.Layout {
	switch {
	case s.data != registration.RawData:
		return keyspace.V1
	case s.keyspace != "":
		return keyspace.V2
	case ttl:
		return keyspace.V1TTL
	}
	return keyspace.V1
}

// area is a part of the key space, all of whose keys belong to one space.
type area struct {
	space
	keyrange.Range
}

func keyspaceArea(s space) area {
	start, end := keyspace.Range(s.mode(), s.id)
	return area{s, keyrange.Range{Start: start, End: end}}
}

// has reports whether all keys of a file lie in the area.
func (a area) has(f *File) bool {
	return a.Contains(f.Start) && (len(a.End) == 0 || len(f.End) > 0 && bytes.Compare(f.End, a.End) <= 0)
}

// areas returns the parts of the key space that the backup has when it is complete, in order.
func (m *Manifest) areas() []area {
	if m.Data != registration.KeyspaceData {
		return []area{{space{data: m.Data}, everything}}
	}
	var raw, txn []area
	for _, k := range m.Keyspaces {
		raw = append(raw, keyspaceArea(space{registration.RawData, k.Name, k.ID}))
		txn = append(txn, keyspaceArea(space{registration.TxnData, k.Name, k.ID}))
	}
	if m.Keyspace != "" {
		return append(raw, txn...)
	}
	// The keys of version 1 lie before, between and behind those of keyspaces.
	version1 := func(start, end []byte) area {
		return area{space{data: registration.TxnData}, keyrange.Range{Start: start, End: end}}
	}
	rawStart, _ := keyspace.Range(keyspace.Raw, keyspace.Default)
	txnStart, _ := keyspace.Range(keyspace.Txn, keyspace.Default)
	all := append([]area{version1([]byte{}, rawStart)}, raw...)
	all = append(append(all, version1(firstAfter(keyspace.Raw), txnStart)), txn...)
	return append(all, version1(firstAfter(keyspace.Txn), nil))
}

// firstAfter returns the first stored key of API version 1 that follows all keys of a mode.
func firstAfter(m keyspace.Mode) []byte { return keys.EncodeBytes(nil, []byte{byte(m) + 1}) }

// byMode divides the key space into parts with raw keys only, or none.
func byMode() []keyrange.Range {
	start, end := keyspace.ModeRange(keyspace.Raw)
	return []keyrange.Range{{Start: []byte{}, End: start}, {Start: start, End: end}, {Start: end}}
}

// locate finds the space of each file. The files are in order.
func (m *Manifest) locate() error {
	areas := m.areas()
	for i := range m.Files {
		f := &m.Files[i]
		for len(areas) > 0 && !areas[0].has(f) {
			areas = areas[1:]
		}
		if len(areas) == 0 {
			return errors.Errorf("the file %s has keys that belong to none of the keyspaces", f.Name)
		}
		f.rows = areas[0].space
	}
	return nil
}

// checkKeyspaces returns an error if the list of keyspaces cannot be that of a backup.
func (m *Manifest) checkKeyspaces() error {
	if m.Data != registration.KeyspaceData {
		if len(m.Keyspaces) > 0 || m.Keyspace != "" {
			return errors.Errorf("it has keyspaces and %s data", m.Data)
		}
		return nil
	}
	names := make(map[string]bool)
	for i, k := range m.Keyspaces {
		switch {
		case k.Name == "" || names[k.Name]:
			return errors.Errorf("two keyspaces are named %q, or one has no name", k.Name)
		case k.ID > keyspace.MaxID || i > 0 && k.ID <= m.Keyspaces[i-1].ID:
			return errors.Errorf("keyspace %q cannot have the ID %d there", k.Name, k.ID)
		}
		names[k.Name] = true
	}
	if m.Keyspace != "" && (len(m.Keyspaces) != 1 || !names[m.Keyspace]) {
		return errors.Errorf("it has keyspace %q alone, and a list of %d others", m.Keyspace, len(m.Keyspaces))
	}
	return nil
}

// transactions returns the range of users' keys that contains all keys of the backup's transactions.
func (m *Manifest) transactions() keyrange.Range {
	if m.Keyspace == "" {
		return everything
	}
	return transactionsOf(m.Keyspaces[0].ID)
}

// transactionsOf returns the range of a keyspace's keys of transactions, as clients of version 1 see them.
func transactionsOf(id uint32) keyrange.Range {
	return keyrange.Range{Start: keyspace.Prefix(keyspace.Txn, id), End: keyspace.Prefix(keyspace.Txn, id+1)}
}
