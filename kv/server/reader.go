package server

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/proto/region"
)

// A reader that finds a lock must end the transaction of a dead client. The protocol trusts it with the time
// and the outcome, so with these requests it could roll back a transaction that is alive, or commit one that
// has failed. The store therefore takes the request of a client without the right write only as a hint, and
// ends the transaction itself, by the scheduler's clock and the primary key's outcome.

const (
	// maxSweeps limits the transactions that a store ends for clients at the same time.
	maxSweeps = 8
	// sweepTimeout limits the work for one request.
	sweepTimeout = 20 * time.Second
)

// performAsReader performs a request that was admitted with commands.Admission.AsReader.
func (s *Server) performAsReader(ctx context.Context, r *received) request.Response {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	var err error
	switch q := r.req.(type) {
	case *kvrpcpb.CheckTxnStatusRequest:
		if err = s.checkStatusAsReader(ctx, r, q); err == nil {
			return r.task.Result.Response
		}
	case *kvrpcpb.ResolveLockRequest:
		err = s.resolveAsReader(ctx, r, q)
	}
	if t := s.renew(r); err != nil {
		t.Refuse(err)
	}
	return s.perform(ctx, r)
}

// renew creates the task of an admitted request again, after a change of the request.
func (s *Server) renew(r *received) *request.Task {
	client := r.task.Client
	t := s.newTask(r)
	t.Client = client
	return t
}

// checkStatusAsReader performs a status request so that it can end only a primary key's lock that has
// expired, and writes no record on another key. After an error the request has no answer yet.
func (s *Server) checkStatusAsReader(ctx context.Context, r *received, q *kvrpcpb.CheckTxnStatusRequest) (err error) {
	if q.CurrentTs == keys.MaxTimestamp { // the executor verifies all other timestamps
		if q.CurrentTs, err = s.present(ctx); err != nil {
			return err
		}
	}
	// With ResolvingPessimisticLock, a missing primary key is not rolled back. The client then asks to resolve
	// the lock that it has found, and the store sees whether that lock has expired.
	q.VerifyIsPrimary, q.ResolvingPessimisticLock, q.ForceSyncCommit = true, true, false
	status := func() *kvrpcpb.CheckTxnStatusResponse {
		s.renew(r)
		return s.perform(ctx, r).(*kvrpcpb.CheckTxnStatusResponse)
	}
	resp := status()
	if resp.LockInfo.GetUseAsyncCommit() && keys.Physical(q.LockTs)+resp.LockTtl < keys.Physical(q.CurrentTs) {
		if _, err := s.endTransaction(ctx, q.LockTs, [][]byte{q.PrimaryKey}); err != nil {
			return err
		}
		resp = status()
	}
	switch {
	case resp.LockInfo != nil: // the client waits, and does not examine the secondary keys itself
		resp.LockInfo.UseAsyncCommit, resp.LockInfo.Secondaries = false, nil
	case resp.Error.GetPrimaryMismatch() == nil:
	case q.RollbackIfNotExist:
		resp.Error, resp.Action = nil, kvrpcpb.Action_LockNotExistDoNothing
	default:
		resp.Error = &kvrpcpb.KeyError{TxnNotFound: &kvrpcpb.TxnNotFound{StartTs: q.LockTs, PrimaryKey: q.PrimaryKey}}
	}
	return nil
}

// resolveAsReader resolves the locks that a request names, and leaves a request that resolves nothing. If the
// sender may write the request's region after all, the request stays as it is.
func (s *Server) resolveAsReader(ctx context.Context, r *received, q *kvrpcpb.ResolveLockRequest) error {
	named, rights := q.Keys, s.access.rightsOf(ctx)
	if rights == nil {
		return nil // the grants have changed
	}
	var alive bool
	var err error
	if len(named) > 0 {
		alive, err = s.endTransaction(ctx, q.StartVersion, named)
	} else {
		in, failed := s.host.RegionOf(ctx, r.task.Target)
		if failed != nil {
			return failed
		}
		reader := r.applicant()
		if reader.Rights = rights; reader.Allowed(in) {
			return nil
		}
		reader.Writes = false
		if err := s.gate.CheckRegion(&reader, in); err != nil {
			return err
		}
		alive, err = s.endWithin(ctx, q.StartVersion, service.UserBoundary(in.StartKey), service.UserBoundary(in.EndKey))
	}
	if err == nil && alive {
		return &access.DeniedError{Certificate: rights.Name(), May: "end a transaction that is alive"}
	}
	q.StartVersion, q.CommitVersion, q.Keys = 0, 0, nil
	return err
}

// endTransaction is endWithin for the range from the first to the last of some keys.
func (s *Server) endTransaction(ctx context.Context, start uint64, named [][]byte) (alive bool, err error) {
	last := slices.MaxFunc(named, bytes.Compare)
	return s.endWithin(ctx, start, slices.MinFunc(named, bytes.Compare), append(slices.Clip(last), 0))
}

// endWithin resolves a transaction's locks in a range of users' keys, unless the transaction is alive.
func (s *Server) endWithin(ctx context.Context, start uint64, from, until []byte) (alive bool, err error) {
	if s.deps.Sweep == nil {
		return false, &request.InvalidError{Reason: "this store resolves locks only for clients with the right write"}
	}
	now, err := s.present(ctx)
	if err != nil {
		return false, err
	}
	sweep := gc.NewTransactionSweep(start, now, from, until)
	err = s.runSweep(ctx, sweep)
	return sweep.Alive() > 0, err
}

// errCannotEnd does not name its cause, which may have keys and regions that the client must not see.
var errCannotEnd = &region.ServerIsBusyError{Reason: "the store cannot end the transaction at present"}

// runSweep performs a sweep for a client.
func (s *Server) runSweep(ctx context.Context, sweep *gc.Sweep) error {
	select {
	case s.sweeps <- struct{}{}:
		defer func() { <-s.sweeps }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if s.deps.Sweep(ctx, sweep) != nil {
		return errCannotEnd
	}
	return nil
}

// present returns a timestamp of the present time.
func (s *Server) present(ctx context.Context) (uint64, error) {
	if s.deps.Timestamp == nil {
		return uint64(s.deps.Wall().UnixMilli()) << keys.LogicalBits, nil
	}
	now, err := s.host.Timestamp(ctx)
	if err != nil {
		return 0, &region.ServerIsBusyError{Reason: "the store cannot ask the scheduler for the time: " + err.Error()}
	}
	return now, nil
}
