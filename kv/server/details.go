package server

import (
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
)

// spent is where the time of a request has gone. The requests of a task set have spent it together.
type spent struct {
	// until is the time up to which the parts account for the request's time.
	until time.Time
	// waited is the time in queues: for latches, for other transactions' locks, and for a processor.
	waited time.Duration
	// confirmed is the time until a snapshot was ready, which includes the question whether the leader still
	// leads.
	confirmed time.Duration
	reading   time.Duration
	// counted is the part of reading that the usage already has.
	counted time.Duration
	// writing is the time from the proposal of the writes until they were applied. Most of it is the sync of the
	// raft log on a majority of the stores.
	writing time.Duration
}

// in adds the time since the last call to one of the parts.
func (s *spent) in(part *time.Duration) {
	now := time.Now()
	*part += now.Sub(s.until)
	s.until = now
}

// noteIn records the parts in tasks that are about to be answered.
func (s *spent) noteIn(tasks []*request.Task) {
	for _, t := range tasks {
		t.Owner.(*received).spent = *s
	}
}

// ended records the end of a request in the metrics and, if it was slow, in the log. It settles the charge
// of a commit, and adds the details to the response that the client has asked for.
func (s *Server) ended(r *received) {
	took := time.Since(r.began)
	r.admitted.Charge.Settle(&r.task)
	s.metrics.done(r.kind(), 1, took, r.task.Failure)
	if r.kind() == kvQueue {
		waited := s.contention.countQueued(r)
		if s.slow.isSlow(waited) {
			s.slow.queued(r, s.access.clientOf(r.from), waited)
		}
		return
	}
	refused := refusalsOf(r.task.Result.Response)
	s.metrics.conflicts.count(r.task.Result.Response, refused)
	if methods[r.of].data == txnData {
		s.contention.count(r, refused)
	}
	if s.slow.isSlow(took) {
		s.slow.request(r, s.access.clientOf(r.from), took, s.contention.awaitedTag(r))
	}
	if wantsDetails(r.req.GetContext()) {
		setDetails(r.task.Result.Response, r.details(took))
	}
}

// wantsDetails reports whether a client has asked for the details of a request. Clients that use resource
// groups compute the cost of the request from them.
func wantsDetails(c *kvrpcpb.Context) bool {
	return c.GetRecordTimeStat() || c.GetRecordScanStat() || c.GetResourceControlContext().GetResourceGroupName() != ""
}

func (r *received) details(took time.Duration) *kvrpcpb.ExecDetailsV2 {
	s := &r.spent
	d := &kvrpcpb.ExecDetailsV2{
		TimeDetailV2: &kvrpcpb.TimeDetailV2{
			WaitWallTimeNs: uint64(s.waited + s.confirmed), ProcessWallTimeNs: uint64(s.reading),
			KvReadWallTimeNs: uint64(s.reading), TotalRpcWallTimeNs: uint64(took),
		},
		ScanDetailV2: &kvrpcpb.ScanDetailV2{
			TotalVersions: uint64(r.task.Result.Versions), GetSnapshotNanos: uint64(s.confirmed),
		},
	}
	scan := d.ScanDetailV2
	switch resp := r.task.Result.Response.(type) {
	case *kvrpcpb.GetResponse:
		if len(resp.Value) > 0 {
			scan.ProcessedVersions = 1
			scan.ProcessedVersionsSize = uint64(len(r.req.(*kvrpcpb.GetRequest).Key) + len(resp.Value))
		}
	case *kvrpcpb.BatchGetResponse:
		scan.ProcessedVersions = uint64(len(resp.Pairs))
		for _, p := range resp.Pairs {
			scan.ProcessedVersionsSize += uint64(len(p.Key) + len(p.Value))
		}
	}
	return d
}

// setDetails sets the details of a response that has a field for them.
func setDetails(resp request.Response, d *kvrpcpb.ExecDetailsV2) {
	switch resp := resp.(type) {
	case *kvrpcpb.GetResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.BatchGetResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.PrewriteResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.CommitResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.PessimisticLockResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.PessimisticRollbackResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.BatchRollbackResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.TxnHeartBeatResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.CheckTxnStatusResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.CheckSecondaryLocksResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.ScanLockResponse:
		resp.ExecDetailsV2 = d
	case *kvrpcpb.ResolveLockResponse:
		resp.ExecDetailsV2 = d
	}
}
