package machine

import (
	"cmp"
	"sync/atomic"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/diskbudget"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/pairlease"
)

// parts are the parts of a RaftMachine. What a part knows about all regions is private to it, and what it
// knows about one region is in that peer. Its type names the parts that it needs. These all come before it in
// this list, and none knows the RaftMachine.
type parts struct {
	stores     *neighbours        // which other stores are alive, reachable or backlogged
	stall      *stallWatch        // whether a disk hangs
	peers      *roster            // the peers, and which of them have work
	disks      *diskbudget.Budget // room on the disks
	memory     *entryMemory       // entries in memory
	applies    *lazyApply         // the way to the apply machine
	leases     *pairLeases        // leases between stores, and skipped ticks
	bundles    *bundles           // heartbeats
	writes     *proposer          // the way of a write
	reads      *reader            // reads without a lease
	logs       *compactor         // compaction of logs
	snapshots  *snapshotter       // snapshots that are built or received
	handover   *handover          // transfers of leaderships
	splits     *splitter          // sizes and splits
	members    *membership        // changes of members, and the end of peers
	merges     *merger            // merges
	repairs    *repairer          // damaged and differing replicas
	hibernator *hibernator        // idle regions
}

// assemble creates the parts, and gives each of them those that it needs.
func (a *parts) assemble(r *round) {
	a.stores = &neighbours{
		round: r, unreachableAt: map[uint64]uint64{}, alive: map[uint64]uint64{}, silent: map[uint64]bool{},
	}
	a.stall = &stallWatch{round: r}
	a.peers = &roster{round: r, stall: a.stall, byRegion: map[uint64]*peer{}}
	a.disks = diskbudget.New(r.cfg.StoreID)
	a.memory = &entryMemory{round: r, disks: a.disks, total: cmp.Or(r.cfg.EntryBytes, new(atomic.Uint64))}
	a.applies = &lazyApply{round: r}
	a.leases = &pairLeases{
		round:     r,
		requester: pairlease.NewRequester(r.cfg.pairLeases()), grantor: pairlease.NewGrantor(r.cfg.pairLeases()),
	}
	a.bundles = &bundles{
		round: r, peers: a.peers, disks: a.disks, leases: a.leases, byStore: map[uint64]*pendingBundle{},
	}
	a.writes = &proposer{round: r, peers: a.peers, disks: a.disks}
	a.reads = &reader{round: r, peers: a.peers}
	a.logs = &compactor{round: r, peers: a.peers, disks: a.disks}
	a.snapshots = &snapshotter{round: r, peers: a.peers, disks: a.disks, applies: a.applies}
	a.handover = &handover{round: r, stores: a.stores, peers: a.peers}
	a.splits = &splitter{round: r, peers: a.peers, writes: a.writes, logs: a.logs}
	a.members = &membership{
		round: r, stores: a.stores, peers: a.peers, memory: a.memory, applies: a.applies, writes: a.writes,
	}
	a.merges = &merger{round: r, peers: a.peers, applies: a.applies, writes: a.writes}
	a.repairs = &repairer{
		round: r, peers: a.peers, applies: a.applies, writes: a.writes, logs: a.logs, snapshots: a.snapshots,
		handover: a.handover,
	}
	a.hibernator = &hibernator{round: r, stores: a.stores, peers: a.peers, logs: a.logs, members: a.members}
}
