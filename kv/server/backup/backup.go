// Package backup (internal) serves the rows of a region to backups, as a file or as a checksum
// (proto/backup). Any replica can serve them.
package backup

import (
	"context"
	"math"
	"time"

	"github.com/pingcap/errors"
	brpb "github.com/pingcap/kvproto/pkg/brpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/kv/rawkv"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/kv/storage"
	rows "github.com/shoal-kv/shoal/kv/txn/backup"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// Service implements backup.Server.
type Service struct {
	Host *service.Host
	// BeginRead begins a long read for the sender of a request.
	BeginRead func(context.Context) LongRead
	// Now returns the time that is compared with the expiry of the raw values that a request reads.
	Now func() time.Time
}

// LongRead is a read that shares time slices with the other long reads of the store.
type LongRead interface {
	// Checkpoint waits until the read has a time slice.
	Checkpoint() error
	End()
}

// StallLimit is how long a client may take to receive a message. Then the backup ends, because its snapshot
// prevents the engine from freeing space.
const StallLimit = 5 * time.Minute

// ErrStalled ends a backup after StallLimit.
var ErrStalled = status.Errorf(codes.DeadlineExceeded, "the client has received nothing for %s", StallLimit)

// ReadRows implements backup.Server. It ends at once when the server stops: another replica can serve the
// request.
func (s *Service) ReadRows(req *brpb.BackupRequest, to grpc.ServerStream, sum bool) (backup.Summary, error) {
	type result struct {
		backup.Summary
		error
	}
	ended := make(chan result, 1)
	watchdog := time.NewTimer(StallLimit) // not stopped at the end, because read may still reset it then
	read := func() {
		summary, err := s.readRows(to.Context(), req, func(part *metapb.Region, r *rows.Rows) error {
			read := &slicedRead{begin: s.BeginRead, ctx: to.Context()}
			defer read.end()
			if r.Visit = read.visit; sum {
				return r.SumUp()
			}
			pace := backupPace(to.Context(), req.RateLimit)
			file, err := snapfile.NewStream(part, r.Open, func(bytes int) error {
				read.end()
				return pace(bytes)
			})
			if err != nil {
				return err
			}
			err = transport.SendFile(to, file, func() { watchdog.Reset(StallLimit) })
			if closed := file.Close(); err == nil {
				err = closed
			}
			return err
		})
		ended <- result{summary, err}
	}
	if !s.Host.Go(read) {
		return backup.Summary{}, service.ErrStopping
	}
	select {
	case r := <-ended:
		return r.Summary, r.error
	case <-s.Host.Stopping():
		return backup.Summary{}, service.ErrStopping
	case <-watchdog.C:
		return backup.Summary{}, ErrStalled
	}
}

// slicedRead lets a backup share time slices with other long reads. Each block of the file is a read of its
// own, which ends before the backup waits for its rate limit or its client. Otherwise a slow backup would
// occupy a place that it does not use.
type slicedRead struct {
	begin func(context.Context) LongRead
	ctx   context.Context
	read  LongRead // nil between two blocks
	keys  int      // visited by read
}

// visit is called before each key. It waits until the backup has a time slice.
func (b *slicedRead) visit() error {
	if b.read == nil {
		b.read, b.keys = b.begin(b.ctx), 0
	}
	if b.keys++; b.keys%request.DeadlineStride != 1 {
		return nil
	}
	return b.read.Checkpoint()
}

// end releases the backup's place until its next key.
func (b *slicedRead) end() {
	if b.read != nil {
		b.read.End()
		b.read = nil
	}
}

// backupBurst is how many bytes a limited backup sends at once. The store reads and compresses them without a
// pause, and clients' requests may have to wait meanwhile.
const backupBurst = 64 << 10

// backupPace spreads the work for a stream evenly over time. 0 means no limit.
func backupPace(ctx context.Context, bytesPerSecond uint64) snapfile.Pace {
	if bytesPerSecond == 0 {
		return func(int) error { return nil }
	}
	limit := rate.NewLimiter(rate.Limit(bytesPerSecond), backupBurst)
	return func(n int) error {
		for ; n > 0; n -= backupBurst {
			if err := limit.WaitN(ctx, min(n, backupBurst)); err != nil {
				return err
			}
		}
		return nil
	}
}

// readRows calls use with the requested part of a region and its rows. Its error is a gRPC status,
// Unavailable if the client should look up the region again.
func (s *Service) readRows(ctx context.Context, req *brpb.BackupRequest,
	use func(part *metapb.Region, r *rows.Rows) error,
) (summary backup.Summary, err error) {
	if err := s.Host.CheckCluster(req.GetContext()); err != nil {
		return summary, err
	}
	at, err := request.TargetOf(req.GetContext())
	if err == nil {
		err = checkBackup(req)
	}
	if err != nil {
		return summary, status.Error(codes.InvalidArgument, err.Error())
	}
	defer func() {
		if _, done := status.FromError(err); done { // done is also set if err is nil
			return
		}
		code := codes.FailedPrecondition
		if request.NewFailure(err, at.RegionID).Region != nil {
			code = codes.Unavailable
		}
		err = status.Error(code, err.Error())
	}()
	// It needs the right admin, and reads disabled keyspaces too.
	q := commands.Applicant{Name: "scan", Version: req.GetContext().GetApiVersion(), Mode: keyspace.Txn}
	if req.IsRawKv {
		q.Name, q.Mode = "raw_scan", keyspace.Raw
	}
	if _, err := s.Host.Gate.Admit(ctx, &q); err != nil {
		return summary, err
	}
	if !req.IsRawKv { // else later commits at or below its timestamp would be missing
		if err := s.Host.AwaitIssued(ctx, req.EndVersion); err != nil {
			return summary, err
		}
	}
	snap, err := storage.Snap(ctx, s.Host.Storage, at)
	if err != nil {
		return summary, err
	}
	defer func() {
		if closed := snap.Close(); err == nil {
			err = closed
		}
	}()
	// After the snapshot: no replica deletes the keys before this store knows of the deletion.
	if err := s.Host.Gate.Restrictions.Table().CheckKept(req.StartKey); err != nil {
		return summary, err
	}
	r, err := s.rowsOf(snap, req)
	if err != nil {
		return summary, err
	}
	r.Summary.EmptyValues = !req.IsRawKv && backup.WantsEmptyValues(ctx)
	part := region.Clone(snap.Region())
	part.StartKey, part.EndKey = req.StartKey, req.EndKey
	err = use(part, r)
	return r.Summary, err
}

// rowsOf returns the requested rows of a snapshot.
func (s *Service) rowsOf(snap storage.Snapshot, req *brpb.BackupRequest) (*rows.Rows, error) {
	if !region.ContainsRange(snap.Region(), req.StartKey, req.EndKey) {
		return nil, &region.KeyNotInRegionError{Key: req.StartKey, Region: snap.Region()}
	}
	if req.IsRawKv {
		layout := rawkv.RulesFor(s.Host.Rules, req.Context).Layout
		return rows.Raw(snap, req.StartKey, req.EndKey, layout, s.Now()), nil
	}
	r, oldest := rows.At(snap, req.StartKey, req.EndKey, req.StartVersion, req.EndVersion), req.EndVersion
	if req.StartVersion > 0 {
		var err error
		if r.Summary.Ingested, err = checkGaps(snap, req); err != nil {
			return nil, err
		}
		oldest = req.StartVersion
	}
	if s.Host.Rules.SafePoint != nil {
		// This check must follow the snapshot: every store knows a safe point before the first version below it is
		// deleted.
		if point := s.Host.Rules.SafePoint(); oldest < point {
			return nil, &request.SafePointError{Version: oldest, SafePoint: point}
		}
	}
	return r, nil
}

// checkGaps returns an error if keys have vanished since the earlier backup without leaving a version. A
// restore would bring them back. It reports whether there are other gaps: a bulk load leaves versions, but
// perhaps with a timestamp before the earlier backup. The client then compares checksums.
func checkGaps(snap storage.Snapshot, req *brpb.BackupRequest) (others bool, err error) {
	gaps, err := apply.ReadGaps(snap, snap.Region().GetId())
	gaps = gaps.After(req.StartVersion).Within(req.StartKey, req.EndKey)
	for _, g := range gaps {
		if cause := g.Cause &^ (gap.Ingest | gap.Unrecorded); cause != 0 {
			return false, errors.Errorf("the changes since the earlier backup would lack %s: make a full backup", cause)
		}
	}
	return len(gaps) > 0, err
}

func checkBackup(req *brpb.BackupRequest) error {
	switch {
	case req.IsRawKv:
		return nil
	case req.EndVersion == 0 || req.EndVersion == math.MaxUint64:
		return errors.New("a backup of transactions needs the timestamp as of which it is made")
	case req.StartVersion >= req.EndVersion:
		return errors.Errorf("there are no changes after %d and up to %d", req.StartVersion, req.EndVersion)
	}
	return nil
}
