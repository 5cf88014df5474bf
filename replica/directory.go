package replica

import (
	"cmp"
	"encoding/binary"
	"encoding/json"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// identity is what a data directory knows of itself. It is in the raft log, beside the votes: a directory
// that has lost its votes has lost its number too, and must not vote again under the old one. A copy in the
// data engine shows if only one of the two was lost.
type identity struct {
	// Number identifies the directory. It is random.
	Number uint64 `json:"number"`
	Addr   string `json:"addr"`
	// Moves is how often the address has changed.
	Moves uint64 `json:"moves,omitempty"`
	// Stores is Config.ownStores of the first start.
	Stores string `json:"stores,omitempty"`
	// Unfinished is set until all of the user's stores have the number. After that, an empty store is one that
	// has lost its data.
	Unfinished bool `json:"unfinished,omitempty"`
}

// store writes the identity to both places. After a crash in between, the raft log has the newer one.
func (i *identity) store(raftLog logstore.Log, data engine.Engine) error {
	text, err := json.Marshal(i)
	if err != nil {
		return err
	}
	if err := raftLog.PutRecord(identityKey, text); err != nil {
		return err
	}
	batch := data.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Put(engine.Local, identityKey, text)
	return batch.Commit(true)
}

// identityKey is the key of the identity. The raftstore's own keys begin with 1.
var identityKey = []byte("\x02host")

// identify returns the identity of the host, and draws a number for a new one.
func (h *Host) identify() (identity, error) {
	id, err := decodeIdentity(h.raftLog.Record(identityKey))
	if err != nil {
		return id, err
	}
	copied, err := decodeIdentity(local(h.data, identityKey))
	if err != nil {
		return id, err
	}
	stores := h.cfg.ownStores()
	if first := cmp.Or(id, copied); first.Number != 0 && first.Stores != stores {
		return id, errors.Errorf("this host was first started with the stores [%s] in its Config, and now with [%s]. To "+
			"change its stores, remove the host from its groups, and add it again with empty ones", first.Stores, stores)
	}
	if err := h.checkCopy(id, copied); err != nil {
		return id, err
	}
	if err := h.checkOwners(id); err != nil {
		return id, err
	}
	if id.Number == 0 {
		id = identity{Number: newNumber(), Addr: h.cfg.Addr, Stores: stores, Unfinished: stores != ""}
	}
	if copied.Number == 0 {
		if err := id.store(h.raftLog, h.data); err != nil {
			return id, err
		}
	}
	if !id.Unfinished {
		return id, nil
	}
	for _, s := range h.stamped {
		if err := s.SetOwner(id.Number); err != nil {
			return id, err
		}
	}
	id.Unfinished = false
	return id, id.store(h.raftLog, h.data)
}

// decodeIdentity returns the zero identity if there is no record.
func decodeIdentity(record []byte, err error) (id identity, _ error) {
	if err != nil || record == nil {
		return id, err
	}
	err = json.Unmarshal(record, &id)
	return id, errors.Annotate(err, "the identity of the data directory")
}

// checkCopy compares the identity with its copy in the data engine.
func (h *Host) checkCopy(id, copied identity) error {
	switch {
	case id.Number == copied.Number:
		return nil
	case id.Number == 0 && h.cfg.Stable != nil:
		return errEmptyStore("Config.Stable")
	case id.Number == 0:
		return errors.New("the data directory has data, but its raft log is missing or was wiped. Without the log, " +
			"this host has forgotten its votes and must not start. Is a disk not mounted?")
	case copied.Number != 0 && id.Stores != "":
		return errors.Errorf("%s and %s belong to different hosts: stores or directories were mixed up",
			h.recordsName(), h.dataName())
	case copied.Number != 0:
		return errors.New("the raft log and the data belong to different hosts: two directories were mixed up")
	case id.Unfinished:
		return nil
	case id.Stores != "":
		return errEmptyStore(h.dataName())
	}
	regions, err := h.raftLog.Regions()
	if err == nil && len(regions) > 0 {
		err = errors.New("the data directory has a raft log, but its data are missing. Is a disk not mounted?")
	}
	return err
}

func (h *Host) recordsName() string {
	if h.cfg.Stable != nil {
		return "Config.Stable"
	}
	return "the folder raft-log"
}

func (h *Host) dataName() string {
	if h.cfg.Data != nil {
		return "Config.Data"
	}
	return "the folder data"
}

func errEmptyStore(name string) error {
	return errors.Errorf("%s is empty, but this host has run before. It has forgotten what it has acknowledged, and "+
		"must not start. Is a disk not mounted, or a path wrong?", name)
}

// owned is a store that carries the number of its host.
type owned interface {
	// Owner returns 0 if the store has no number.
	Owner() (uint64, error)
	// SetOwner is durable, and can be repeated.
	SetOwner(number uint64) error
}

// stamped is an owned store with its name for errors.
type stamped struct {
	name string
	owned
}

// checkOwners returns an error unless all stores belong to this identity, which is zero for a new host.
func (h *Host) checkOwners(id identity) error {
	for _, s := range h.stamped {
		switch owner, err := s.Owner(); {
		case err != nil:
			return err
		case owner == 0 && id.Number != 0 && !id.Unfinished:
			return errEmptyStore(s.name)
		case owner != 0 && owner != id.Number:
			return errors.Errorf("%s belongs to another host than %s: stores or directories were mixed up, or only some "+
				"of them were wiped", s.name, h.recordsName())
		}
	}
	return nil
}

func encodeOwner(number uint64) []byte { return binary.BigEndian.AppendUint64(nil, number) }

func decodeOwner(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}

// ownerRecord is the number in the host's own raft log, if the identity is in Config.Stable.
type ownerRecord struct{ log recordPart }

var ownerKey = []byte("\x02owner")

func (r ownerRecord) Owner() (uint64, error) {
	b, err := r.log.Record(ownerKey)
	return decodeOwner(b), err
}

func (r ownerRecord) SetOwner(number uint64) error {
	return r.log.PutRecord(ownerKey, encodeOwner(number))
}

// local reads a host's own value in the data engine.
func local(data engine.Engine, key []byte) ([]byte, error) {
	snap := data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	return snap.Get(engine.Local, key)
}
