package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// An ingest adds sorted tables to a region's data with one entry, however large they are. It removes no other
// keys of the range.
//
// write    First, and outside of this package, a client sends the rows to the stores of all peers. Each store
//          writes them to a table, which is durable and invisible (package raftkv).
// check    The request contains the region's epoch at which the client has written the tables. It must still
//          be the region's epoch, so the members are those that have the tables.
// propose  An entry with the names of the tables. A name contains the checksum of the rows.
// apply    tablesOf: the shell checks that the store has the tables. Then applyIngest, in a batch of its own,
//          which the shell commits durably together with the content of the tables. If a crash separates the
//          two, the entry is applied again, with the same result: the tables are kept until the batch is
//          durable.
// after    The region has a new version. Each write that was computed before the ingest is rejected because
//          of its epoch, so it cannot overwrite rows that it has not seen. The same table cannot be added
//          twice. What transactions assume about a range in one version is invalid from now on (package txn).
//
// A peer may still lack a table, for example because its disk has lost the file. It must not skip the entry,
// because it would then differ from the others. So it applies nothing more, leads only to replicate its log
// (stall.go), and counts as damaged (op_damage.go), so that a snapshot replaces its data. After a restart it
// reaches the entry again.

func (ps *proposer) ingest(p *peer, op Ingest, done func(error)) error {
	cmd := p.part(entry.Ingest, entry.EncodeIngest(op.Tables))
	if err := p.damaged(); err != nil {
		return err
	}
	if err := ps.checkRoom(p, &cmd, disk_usage.DiskUsage_Normal); err != nil {
		return err
	}
	err := ps.proposeAdmin(p, cmd, done)
	if errors.Cause(err) == raft.ErrProposalDropped {
		return &region.ServerIsBusyError{Reason: "the region's log has too many uncommitted entries"}
	}
	return err
}

// afterIngest sets the region's new version. The known size remains valid, because the range has not changed.
func (p *peer) afterIngest(r *round, next *metapb.Region) {
	p.size.Carry(p.region.RegionEpoch.GetVersion(), next.RegionEpoch.GetVersion())
	p.changeRegion(r, next, 0)
}
