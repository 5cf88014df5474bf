package server

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// servedData caches the answers of Dependencies.Serves.
type servedData struct {
	held        atomic.Pointer[registration.Data] // the kind that is confirmed for the cluster, or nil
	changes     atomic.Uint64                     // counts the calls of ForgetData
	claimFailed atomic.Pointer[claimFailure]
}

func (d *servedData) is(kind registration.Data) bool {
	held := d.held.Load()
	return held != nil && *held == kind
}

// claimTimeout limits the wait for the scheduler in a cluster's first write to a store. During this wait, the
// server does not read the stream of that write.
const claimTimeout = 2 * time.Second

// errTTLTransaction rejects transactions of API version 1 on a store whose raw values have an expiry, because
// versions of keys have none.
var errTTLTransaction = &request.InvalidError{
	Code: errcode.OtherData, Reason: "this store does not serve transactions: storage.enable-ttl is set",
}

// meant reports whether a request is for this store. The storage rejects other requests, so they must not
// determine the cluster's kind of data.
func (s *Server) meant(storeID uint64) bool { return storeID == 0 || storeID == s.host.StoreID }

// ForgetData makes the server determine again which kind of data it serves.
func (s *Server) ForgetData() {
	s.data.changes.Add(1)
	s.data.held.Store(nil)
}

// AwaitSubmitted waits until the writes are submitted that were checked before the call.
func (s *Server) AwaitSubmitted() {
	s.submitting.Lock()
	defer s.submitting.Unlock()
}

// hasKeyspaces reports whether the cluster is known to have keyspaces, or reserves their keys because it will
// have them.
func (s *Server) hasKeyspaces() bool {
	return s.data.is(registration.KeyspaceData) || s.deps.Reserved()
}

// checkData returns an error for a request for a kind of data that the cluster does not serve, and the kind
// that the cluster holds, if that is final.
func (s *Server) checkData(ctx context.Context, kind registration.Data, write bool) (registration.Data, error) {
	if held := s.data.held.Load(); held != nil && held.Serves(kind) {
		return *held, nil
	}
	unversioned := kind == registration.TxnData && s.rules.TTL
	if s.deps.Serves == nil {
		if unversioned {
			return "", errTTLTransaction
		}
		return "", nil
	}
	if failed := s.data.claimFailed.Load(); failed != nil && time.Since(failed.at) < claimTimeout {
		return "", failed.err // the next commands must not each wait for the scheduler
	}
	claim, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	changes := s.data.changes.Load()
	held, err := s.deps.Serves(claim, kind, write && !unversioned)
	switch {
	case unversioned && held != registration.KeyspaceData && (err == nil || held != ""):
		err = errTTLTransaction
	case err == nil && held != "":
		s.data.held.Store(&held)
		if s.data.changes.Load() != changes {
			s.data.held.Store(nil) // the answer was outdated
		}
	case err == nil:
	case claim.Err() != nil:
		err = &region.ServerIsBusyError{Reason: "the store does not know yet what data the cluster holds: " + err.Error()}
		if ctx.Err() == nil { // a caller that gives up says nothing about the scheduler
			s.data.claimFailed.Store(&claimFailure{time.Now(), err})
		}
	}
	return held, err
}

// claimFailure is the last answer to a request that arrived while the scheduler could not be reached.
type claimFailure struct {
	at  time.Time
	err error
}
