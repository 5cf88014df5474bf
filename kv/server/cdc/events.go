package cdc

import (
	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/errorpb"

	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// changeData converts a message of the feeds to the protocol's form.
func changeData(msg *feed.Message) *cdcpb.ChangeDataEvent {
	if msg.Resolved > 0 {
		return &cdcpb.ChangeDataEvent{ResolvedTs: &cdcpb.ResolvedTs{
			Ts: msg.Resolved, RequestId: msg.RequestID, Regions: msg.Regions,
		}}
	}
	to := &cdcpb.ChangeDataEvent{Events: make([]*cdcpb.Event, len(msg.Events))}
	for i := range msg.Events {
		e := &msg.Events[i]
		pb := &cdcpb.Event{RegionId: e.RegionID, RequestId: e.RequestID}
		to.Events[i] = pb
		switch {
		case e.Err != nil:
			pb.Event = &cdcpb.Event_Error{Error: feedError(e.Err, e.RegionID)}
		case e.Initialized:
			pb.Event = &cdcpb.Event_Entries_{Entries: &cdcpb.Event_Entries{
				Entries: []*cdcpb.Event_Row{{Type: cdcpb.Event_INITIALIZED}},
			}}
		case len(e.Rows) == 0: // without gaps, it is a sign of life
			entries := new(cdcpb.Event_Entries)
			for _, g := range e.Gaps {
				entries.Entries = append(entries.Entries, g.Row())
			}
			pb.Event = &cdcpb.Event_Entries_{Entries: entries}
		default:
			pb.Index = e.Rows[len(e.Rows)-1].Index
			pb.Event = &cdcpb.Event_Entries_{Entries: &cdcpb.Event_Entries{Entries: feedRows(e)}}
		}
	}
	return to
}

func feedRows(e *feed.FeedEvent) []*cdcpb.Event_Row {
	rows := make([]*cdcpb.Event_Row, len(e.Rows))
	for i, r := range e.Rows {
		key := r.Key
		if e.Encoded {
			var err error
			if key, err = keys.DecodeKey(r.Key); err != nil {
				panic("a key is not in its memcomparable form: " + err.Error())
			}
		}
		pb := &cdcpb.Event_Row{
			Type: cdcpb.Event_COMMITTED, OpType: cdcpb.Event_Row_PUT, Key: key, Value: r.Value, StartTs: r.StartTS,
			CommitTs: r.CommitTS, ExpireTsUnixSecs: r.Expires,
		}
		if r.Deleted {
			pb.OpType, pb.Value = cdcpb.Event_Row_DELETE, nil
		}
		if e.Old {
			if pb.OldValue = r.Old; r.Old != nil && len(r.Old) == 0 {
				pb.Generation = registration.EmptyOld
			}
		}
		rows[i] = pb
	}
	return rows
}

// feedError converts the end of a feed to the error after which clients do the right thing: look up the
// region, ask another store, or wait. They end their process after a DuplicateRequest, a Compatibility or a
// ClusterIDMismatch.
func feedError(err error, regionID uint64) *cdcpb.Error {
	busy := func() *cdcpb.Error {
		return &cdcpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{
			Reason: err.Error(), BackoffMs: uint64(feed.BusyBackoff.Milliseconds()),
		}}
	}
	switch e := err.(type) {
	case *foreignClusterError:
		return &cdcpb.Error{ClusterIdMismatch: &cdcpb.ClusterIDMismatch{Current: e.current, Request: e.requested}}
	case *compatibilityError:
		return &cdcpb.Error{Compatibility: &cdcpb.Compatibility{RequiredVersion: e.reason}}
	case *region.NotLeaderError:
		return &cdcpb.Error{NotLeader: &errorpb.NotLeader{RegionId: e.RegionID, Leader: e.Leader}}
	case *region.EpochNotMatchError:
		return &cdcpb.Error{EpochNotMatch: &errorpb.EpochNotMatch{CurrentRegions: e.Current}}
	case *feed.DuplicateError:
		return &cdcpb.Error{DuplicateRequest: &cdcpb.DuplicateRequest{RegionId: regionID}}
	case *feed.CongestedError:
		return &cdcpb.Error{Congested: &cdcpb.Congested{RegionId: regionID}}
	case *feed.BusyError, *feed.CheckpointError, *region.ServerIsBusyError:
		return busy()
	case *region.DamagedError:
		return &cdcpb.Error{NotLeader: &errorpb.NotLeader{RegionId: e.RegionID, Leader: e.Leader}}
	case *region.NotFoundError, *region.NotInitializedError, *region.MergingError, *region.StoppedError:
		return &cdcpb.Error{RegionNotFound: &errorpb.RegionNotFound{RegionId: regionID}}
	}
	return busy()
}
