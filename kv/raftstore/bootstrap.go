package raftstore

import (
	"context"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/region"
)

// Registry contains the calls to the scheduler that a store needs before it runs.
type Registry interface {
	datadir.Registry
	IsBootstrapped(ctx context.Context) (bool, error)
	// Bootstrap starts the cluster with this store and this region. It fails if the cluster has already started.
	Bootstrap(ctx context.Context, store *metapb.Store, first *metapb.Region) error
	// GetRegionByID returns nil if there is no such region.
	GetRegionByID(ctx context.Context, id uint64) (*metapb.Region, *metapb.Peer, error)
}

// Bootstrap creates the cluster's first region, with one peer, if the cluster has none. It can be repeated
// after a crash at any point (S20): the region is written to disk, also under the prepare key, before the
// scheduler learns of it. The prepare key is deleted when it is known whether the cluster started with this
// region or with that of another store.
func Bootstrap(ctx context.Context, disk *Disk, store *metapb.Store, reg Registry) error {
	prepared, err := readPrepared(disk.Data)
	if err != nil {
		return err
	}
	begun, err := reg.IsBootstrapped(ctx)
	if err != nil {
		return err
	}
	if prepared == nil {
		if begun {
			return nil
		}
		if prepared, err = prepareFirst(ctx, disk, store.Id, reg); err != nil {
			return err
		}
	}
	if !begun {
		if err := reg.Bootstrap(ctx, store, prepared); err == nil {
			return dropKey(disk.Data, keys.PrepareBootstrap())
		}
		// The scheduler has refused, or its answer was lost. settlePrepared asks the scheduler again.
	}
	return settlePrepared(ctx, disk, prepared, store.Id, reg)
}

// settlePrepared keeps the prepared region if the cluster started with it, and deletes it if not.
func settlePrepared(ctx context.Context, disk *Disk, prepared *metapb.Region, storeID uint64, reg Registry) error {
	begun, err := reg.IsBootstrapped(ctx)
	if err != nil {
		return err
	}
	if !begun {
		return errors.New("the scheduler refused to bootstrap the cluster; it may have no leader: try again")
	}
	known, _, err := reg.GetRegionByID(ctx, prepared.Id)
	if err != nil {
		return err
	}
	if known == nil || region.FindPeerOn(known, storeID) == nil {
		if err := clearPrepared(disk, prepared.Id); err != nil {
			return err
		}
	}
	return dropKey(disk.Data, keys.PrepareBootstrap())
}

func readPrepared(e engine.Engine) (*metapb.Region, error) {
	snap := e.NewSnapshot()
	defer func() { _ = snap.Close() }()
	b, err := snap.Get(engine.Local, keys.PrepareBootstrap())
	if err != nil || b == nil {
		return nil, err
	}
	r := new(metapb.Region)
	return r, errors.Annotate(r.Unmarshal(b), "prepared first region")
}

// prepareFirst creates the first region, and writes it together with the prepare key.
func prepareFirst(ctx context.Context, disk *Disk, storeID uint64, reg Registry) (*metapb.Region, error) {
	regionID, err := reg.AllocID(ctx)
	if err != nil {
		return nil, err
	}
	peerID, err := reg.AllocID(ctx)
	if err != nil {
		return nil, err
	}
	first := &metapb.Region{
		Id: regionID, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: peerID, StoreId: storeID}},
	}
	return first, WriteFirstRegion(disk, first, true)
}

// WriteFirstRegion writes a new region: first its raft state, then, in one batch, its region state and apply
// state, and, if noted is true, also the prepare key. A crash between the two writes leaves a raft state
// without a region, which is harmless.
func WriteFirstRegion(disk *Disk, first *metapb.Region, noted bool) error {
	state := &raft_serverpb.RaftLocalState{
		HardState: &eraftpb.HardState{Term: logstore.InitTerm, Commit: logstore.InitIndex}, LastIndex: logstore.InitIndex,
	}
	if err := disk.RaftLog.Write([]logstore.Update{{RegionID: first.Id, State: state, Sync: true}}); err != nil {
		return err
	}
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	local := &raft_serverpb.RegionLocalState{State: raft_serverpb.PeerState_Normal, Region: first}
	batch := disk.Data.NewBatch()
	defer func() { _ = batch.Close() }()
	for _, kv := range []struct {
		key   []byte
		value interface{ Marshal() ([]byte, error) }
	}{
		{keys.RegionState(first.Id), local},
		{keys.ApplyState(first.Id), apply.State(at, at)},
		{keys.PrepareBootstrap(), first},
	} {
		if !noted && string(kv.key) == string(keys.PrepareBootstrap()) {
			continue
		}
		b, err := kv.value.Marshal()
		if err != nil {
			return err
		}
		batch.Put(engine.Local, kv.key, b)
	}
	return batch.Commit(true)
}

func clearPrepared(disk *Disk, regionID uint64) error {
	batch := disk.Data.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Delete(engine.Local, keys.RegionState(regionID))
	batch.Delete(engine.Local, keys.ApplyState(regionID))
	if err := batch.Commit(true); err != nil {
		return err
	}
	return disk.RaftLog.Write([]logstore.Update{{RegionID: regionID, Destroy: true, Sync: true}})
}

func dropKey(e engine.Engine, key []byte) error {
	batch := e.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Delete(engine.Local, key)
	return batch.Commit(true)
}
