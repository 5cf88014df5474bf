// Package datadir (internal) reads and writes the records that describe a store's data directory itself, not
// its regions.
//
//	identity   store and cluster, in the raft log and in the data engine, so that no store runs with another
//	           one's data
//	level      the feature level that a build needs to open the data; part of the data engine's identity
//	starts     the numbers of the directory's starts, by which the scheduler recognises a copy
//	data       raw keys or transactions
//	safe point the txn safe point, below which versions may be missing
//	held       the timestamps from which versions are kept for consumers
//	gc         how far the old versions of each region are deleted
//	access     who may do what
//	erased     the deleted keyspaces whose data has left the files
//	vote hold  how long the store's peers may have promised their votes to leaders; in the data engine
//
// The others are in the raft log. Each record is synced before the call that writes it returns.
package datadir

import (
	"encoding/binary"
	"encoding/json"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Directory is a store's data directory: its raft log, and the engine of its data.
type Directory struct {
	RaftLog    logstore.Log
	DataEngine engine.Engine
}

// Data returns the kind of data that the directory holds, or "" if none is recorded.
func (d Directory) Data() (registration.Data, error) {
	b, err := d.RaftLog.Record(keys.DataKind())
	return registration.Data(b), errors.Annotate(err, "the directory's kind of data")
}

// SetData records the kind of data.
func (d Directory) SetData(kind registration.Data) error {
	return errors.Annotate(d.RaftLog.PutRecord(keys.DataKind(), []byte(kind)), "the directory's kind of data")
}

// SafePoint returns the recorded txn safe point, or 0.
func (d Directory) SafePoint() (uint64, error) {
	point, _, err := number(d.RaftLog, keys.SafePoint())
	return point, errors.Annotate(err, "the directory's safe point")
}

// SetSafePoint records the txn safe point.
func (d Directory) SetSafePoint(point uint64) error {
	return errors.Annotate(putNumber(d.RaftLog, keys.SafePoint(), point), "the directory's safe point")
}

// Held returns what SetHeld has recorded, or nil.
func (d Directory) Held() (held registration.Held, err error) {
	b, err := d.RaftLog.Record(keys.Held())
	if err == nil && len(b) > 0 {
		err = json.Unmarshal(b, &held)
	}
	return held, errors.Annotate(err, "the directory's holds of consumers")
}

// SetHeld records the holds of consumers.
func (d Directory) SetHeld(held registration.Held) error {
	b, _ := json.Marshal(held) // numbers always encode
	return errors.Annotate(d.RaftLog.PutRecord(keys.Held(), b), "the directory's holds of consumers")
}

// GCProgress returns what package versiongc has recorded, or nil.
func (d Directory) GCProgress() ([]byte, error) {
	b, err := d.RaftLog.Record(keys.GCProgress())
	return b, errors.Annotate(err, "the directory's progress of gc")
}

// SetGCProgress records that progress.
func (d Directory) SetGCProgress(encoded []byte) error {
	return errors.Annotate(d.RaftLog.PutRecord(keys.GCProgress(), encoded), "the directory's progress of gc")
}

// Access returns the recorded part of the scheduler's answer that determines who may do what.
func (d Directory) Access() (registration.Cluster, error) {
	b, err := d.RaftLog.Record(keys.Access())
	if err != nil || len(b) == 0 {
		return registration.Cluster{}, errors.Annotate(err, "the directory's grants")
	}
	c, err := registration.Decode[registration.Cluster]([]string{string(b)})
	return c, errors.Annotate(err, "the directory's grants")
}

// SetAccess records that part, encoded; empty without grants.
func (d Directory) SetAccess(encoded string) error {
	return errors.Annotate(d.RaftLog.PutRecord(keys.Access(), []byte(encoded)), "the directory's grants")
}

// Erased returns the deleted keyspaces whose data the store has removed from its files.
func (d Directory) Erased() (ids registration.KeyspaceIDs, err error) {
	b, err := d.RaftLog.Record(keys.Erased())
	if err == nil && len(b) > 0 {
		err = json.Unmarshal(b, &ids)
	}
	return ids, errors.Annotate(err, "the directory's erased keyspaces")
}

// SetErased records these keyspaces.
func (d Directory) SetErased(ids registration.KeyspaceIDs) error {
	b, err := json.Marshal(ids)
	if err == nil {
		err = d.RaftLog.PutRecord(keys.Erased(), b)
	}
	return errors.Annotate(err, "the directory's erased keyspaces")
}

// VoteHold returns the longest vote hold that earlier starts may have promised, in nanoseconds, and whether
// one is recorded.
func (d Directory) VoteHold() (hold uint64, ok bool, err error) {
	hold, ok, err = number(inEngine{d.DataEngine}, keys.VoteHold())
	return hold, ok, errors.Annotate(err, "the directory's vote hold")
}

// SetVoteHold records the vote hold that this start promises.
func (d Directory) SetVoteHold(hold uint64) error {
	return errors.Annotate(putNumber(inEngine{d.DataEngine}, keys.VoteHold(), hold), "the directory's vote hold")
}

// records is the part of logstore.Log that stores records.
type records interface {
	Record(key []byte) ([]byte, error)
	PutRecord(key, value []byte) error
}

// inEngine stores records in an engine.
type inEngine struct{ engine.Engine }

func (e inEngine) Record(key []byte) ([]byte, error) {
	snap := e.NewSnapshot()
	defer func() { _ = snap.Close() }()
	return snap.Get(engine.Local, key)
}

func (e inEngine) PutRecord(key, value []byte) error {
	batch := e.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Put(engine.Local, key, value)
	return batch.Commit(true)
}

func number(in records, key []byte) (n uint64, ok bool, err error) {
	b, err := in.Record(key)
	switch {
	case err != nil || b == nil:
		return 0, false, err
	case len(b) != 8:
		return 0, false, errors.Errorf("it is damaged: %X", b) // no user's data
	}
	return binary.BigEndian.Uint64(b), true, nil
}

func putNumber(in records, key []byte, n uint64) error {
	return in.PutRecord(key, binary.BigEndian.AppendUint64(nil, n))
}
