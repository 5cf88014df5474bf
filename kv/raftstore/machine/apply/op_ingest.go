package apply

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file applies an ingest. op_ingest.go in package machine describes the whole operation.

// Damaged reports that the data of a region's peer is damaged, and the reason.
type Damaged struct {
	RegionID, PeerID uint64
	Reason           string
	// Stuck is true if the peer applies nothing more until a snapshot replaces its data.
	Stuck bool
	// Term is the only term in which the peer counts as damaged, or 0 if that does not depend on the term.
	Term uint64
}

func (Damaged) IsMail() {}

// Found is the shell's answer about the tables that an entry adds.
type Found uint8

const (
	// NotAsked means that the shell has not checked.
	NotAsked Found = iota
	// Present means that the store has all of them.
	Present
	// Missing means that the store lacks at least one.
	Missing
)

// tablesOf returns the tables that an entry adds. It returns nil for all other entries, and for one that
// applyEntry will reject.
func (a *applier) tablesOf(e *eraftpb.Entry) (names []string) {
	if e.EntryType != eraftpb.EntryType_EntryNormal || len(e.Data) < 2 || entry.Kind(e.Data[1]) != entry.Ingest {
		return nil
	}
	err := entry.Decode(e.Data, func(c entry.Part) error {
		tables, err := entry.DecodeIngest(c.Body)
		if a.merge == nil && rules.EpochRuleOf(c.Kind).Holds(c.Epoch, a.region.RegionEpoch) {
			for _, t := range tables {
				names = append(names, t.Name)
			}
		}
		return err
	})
	if err != nil {
		return nil
	}
	return names
}

// awaitTables reports whether the entry at i must not be applied in this batch, because the shell has not
// checked its tables or some are missing.
func (m *Machine) awaitTables(round *Effects, a *applier, t *Work, i int) (rest int, wait bool) {
	names := a.tablesOf(&t.Entries[i])
	found := t.Tables
	t.Tables = NotAsked
	switch {
	case names == nil || found == Present:
		return 0, false
	case found == NotAsked:
		round.Tables = names
		return len(t.Entries) - i, true
	case t.Recover != nil && t.Recover.GiveUp:
		a.givesUp = true
		return 0, false
	}
	a.lacksTables = true
	left := t.after(len(t.Entries) - i)
	if t.Recover != nil {
		m.refuseRecover(round, a, &t.Entries[i])
		left.Recover = nil
	}
	m.abandonEntries(round, &left)
	m.markStuck(round, a, "it lacks a table that the region has ingested")
	for id, p := range m.parked { // order-free: at most one region absorbs this one
		if p.source == a.region.Id {
			m.markStuck(round, m.appliers[id], "the region that it absorbs lacks data")
		}
	}
	return 0, true
}

// markStuck reports a peer that can apply nothing more.
func (m *Machine) markStuck(round *Effects, a *applier, reason string) {
	round.Mail = append(round.Mail, Addressed{
		RegionID: a.region.Id, Mail: Damaged{RegionID: a.region.Id, PeerID: a.peerID, Reason: reason, Stuck: true},
	})
}

// abandonEntries completes the callers of entries that this peer will not apply.
func (m *Machine) abandonEntries(round *Effects, t *Work) {
	t.Abandon(func(r Reply) { round.Reply = append(round.Reply, r) }, region.ErrUndetermined)
}

// applyIngest raises the region's version. The shell adds the tables together with the batch. Even if the
// tables are lost and given up, the version changes, because the entries after this one were proposed for it.
func (a *applier) applyIngest(c *entry.Part, batch engine.Batch) error {
	tables, err := entry.DecodeIngest(c.Body)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(tables, entry.Table.HasRecords) {
		a.addGap(batch, gap.Ingest, a.region.StartKey, a.region.EndKey, a.applied.Index+1)
	}
	if a.givesUp {
		a.givesUp, tables = false, nil
	}
	for _, t := range tables {
		a.results.Keys += t.Keys
		a.results.Bytes += t.Bytes
		a.ingests = append(a.ingests, t.Name)
	}
	next := region.Clone(a.region)
	next.RegionEpoch.Version++
	a.region = next
	a.putRegion(batch)
	a.results.Ingested = next
	return nil
}

// takeTables adds the tables of the current entry to the effects.
func (a *applier) takeTables(round *Effects) {
	round.Ingest, a.ingests = a.ingests, nil
}
