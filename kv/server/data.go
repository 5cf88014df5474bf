package server

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// WithData makes the server serve only requests for the kind of data that the cluster holds. serves returns
// an error for the others, and the cluster's kind, which is empty as long as it is not final: then the server
// calls serves again for the next request. Before a write, serves may wait for the scheduler.
func WithData(serves func(ctx context.Context, kind registration.Data, write bool) (held registration.Data, err error),
) Option {
	return func(s *Server) { s.serves = serves }
}

// claimTimeout limits the wait for the scheduler in a cluster's first write to a store. During this wait, the
// server does not read the stream of that write.
const claimTimeout = 2 * time.Second

// errTTLTransaction rejects transactions of API version 1 on a store whose raw values have an expiry, because
// versions of keys have none.
var errTTLTransaction = &request.InvalidError{Reason: "this store does not serve transactions: storage.enable-ttl is set"}

// meant reports whether a request is for this store. The storage rejects other requests, so they must not
// determine the cluster's kind of data.
func (s *Server) meant(storeID uint64) bool { return storeID == 0 || storeID == s.storeID }

// ForgetData makes the server determine again which kind of data it serves.
func (s *Server) ForgetData() {
	s.dataChanges.Add(1)
	s.data.Store(nil)
}

// AwaitSubmitted waits until the writes are submitted that were checked before the call.
func (s *Server) AwaitSubmitted() {
	s.submitting.Lock()
	defer s.submitting.Unlock()
}

// hasKeyspaces reports whether the cluster is known to have keyspaces, or reserves their keys because it will
// have them.
func (s *Server) hasKeyspaces() bool {
	held := s.data.Load()
	return held != nil && *held == registration.KeyspaceData || s.reserved()
}

// checkData returns an error for a request for a kind of data that the cluster does not serve, and the kind
// that the cluster holds, if that is final.
func (s *Server) checkData(ctx context.Context, kind registration.Data, write bool) (registration.Data, error) {
	if held := s.data.Load(); held != nil && held.Serves(kind) {
		return *held, nil
	}
	unversioned := kind == registration.TxnData && s.rules.TTL
	if s.serves == nil {
		if unversioned {
			return "", errTTLTransaction
		}
		return "", nil
	}
	if failed := s.claimFailed.Load(); failed != nil && time.Since(failed.at) < claimTimeout {
		return "", failed.err // the next commands must not each wait for the scheduler
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	changes := s.dataChanges.Load()
	held, err := s.serves(ctx, kind, write && !unversioned)
	switch {
	case unversioned && held != registration.KeyspaceData && (err == nil || held != ""):
		err = errTTLTransaction
	case err == nil && held != "":
		if s.data.Store(&held); s.dataChanges.Load() != changes {
			s.data.Store(nil) // the answer was outdated
		}
	case err == nil:
	case ctx.Err() != nil:
		err = &region.ServerIsBusyError{Reason: "the store does not know yet what data the cluster holds: " + err.Error()}
		s.claimFailed.Store(&claimFailure{time.Now(), err})
	}
	return held, err
}

// claimFailure is the last answer to a request that arrived while the scheduler could not be reached.
type claimFailure struct {
	at  time.Time
	err error
}
