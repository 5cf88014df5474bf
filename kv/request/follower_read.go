package request

import (
	"bytes"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
)

// A follower has everything that was committed when a reader arrived. But the leader does not know the
// reader, and could later choose a commit timestamp below the reader's version. T8: so the follower first
// sends the leader a scan of the same keys, with a limit of 0. After the answer, the leader knows the
// reader's version, and the writes in progress that the reader must see have ended.
//
// If the shell does not send this scan, only the leader serves such readers.

// limitReplica lets only the leader serve a task until the leader knows the task's version. Readers of the
// newest data, or of any committed data, need not be known to the leader.
func (t *Task) limitReplica() {
	needs := &t.needs
	if t.Latched() && needs.Version > 0 { // a follower would grant locks that only its own memory has
		t.Target.Replica = false
	}
	if t.Target.Replica && needs.Version < keys.MaxTimestamp && needs.Isolated && !needs.Whole() {
		t.Target.Replica, t.follower = false, true
	}
}

// ForLeader returns the request that the region's leader must answer before another replica may serve the
// task, without the leader's peer in its Context. It returns nil if that is not needed.
func (t *Task) ForLeader() *kvrpcpb.ScanRequest {
	if !t.follower || t.Refused() {
		return nil
	}
	ask := &kvrpcpb.ScanRequest{
		Context: &kvrpcpb.Context{RegionId: t.Target.RegionID, RegionEpoch: t.Target.Epoch},
		Version: t.needs.Version,
	}
	if len(t.needs.Ranges) > 0 {
		r := t.needs.Ranges[0]
		ask.StartKey, ask.EndKey, ask.Reverse = r.Start, r.End, r.Reverse
		if r.Reverse {
			ask.StartKey, ask.EndKey = r.End, r.Start
		}
		return ask
	}
	ask.StartKey = slices.MinFunc(t.needs.Keys, bytes.Compare)
	ask.EndKey = append(bytes.Clone(slices.MaxFunc(t.needs.Keys, bytes.Compare)), 0)
	return ask
}

// Announced lets any replica serve the task if resp, the leader's answer to ForLeader, has no error.
func (t *Task) Announced(resp *kvrpcpb.ScanResponse) {
	t.Target.Replica = resp != nil && resp.RegionError == nil && resp.Error == nil
}
