package server

import (
	"context"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server/backup"
	"github.com/shoal-kv/shoal/kv/server/importsst"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/registration"
)

// This file describes the server to the services that share its port.

func (s *Server) newHost() service.Host {
	return service.Host{
		Lifecycle: s.lifecycle, ClusterID: s.deps.ClusterID, StoreID: s.deps.StoreID, Storage: s.storage, Rules: &s.rules,
		Gate: &s.gate, Rights: s.access.rightsOf, Grants: s.access.rules, GetTimestamp: s.deps.Timestamp,
		HoldsNothing: func() bool { return s.deps.Serves != nil && s.data.held.Load() == nil },
	}
}

func (s *Server) backups() *backup.Service {
	return &backup.Service{
		Host:      &s.host,
		BeginRead: func(ctx context.Context) backup.LongRead { return s.timeSlices.begin(ctx, s.access.ownerOf(ctx)) },
		Now:       s.deps.BackupWall,
	}
}

// beginIngest is called before an ingest is proposed, and returns the callback for its outcome. The region's
// view shows the new version only a moment after the ingest, so until then the executor would take its cached
// versions for the newest ones.
func (s *Server) beginIngest(regionID uint64, done func(error)) func(error) {
	s.executor.tell((*request.Executor).Bypass)
	stamp := s.afterStamp(regionID, done)
	return func(outcome error) {
		s.executor.tell((*request.Executor).EndBypass)
		stamp(outcome)
	}
}

// Purge deletes ranges of deleted keyspaces, and waits for the outcome. It empties the executor's cache,
// because a recovered scheduler may have forgotten the deletion, and lets clients read these keys again
// (T24).
func (s *Server) Purge(ctx context.Context, at storage.Target, ranges []storage.Modify) error {
	s.executor.tell((*request.Executor).Bypass)
	defer s.executor.tell((*request.Executor).EndBypass)
	return storage.Apply(ctx, s.storage, at, 0, ranges)
}

func (s *Server) ingests() *importsst.Service {
	return &importsst.Service{
		Host: &s.host, Loader: s.deps.Loader, Begin: s.beginIngest,
		Reserving: func() bool { return s.deps.Reserved() && !s.data.is(registration.KeyspaceData) },
	}
}
