// Package importsst (internal) serves clients that ingest sorted tables. A client sends the sorted rows of a
// region to the stores of all its peers (RawWrite or Write), and then the descriptions of the tables to the
// leader (MultiIngest). The service's other methods return Unimplemented.
package importsst

import (
	"bytes"
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"math"

	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/ingest"
	"github.com/shoal-kv/shoal/kv/rawkv"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/rpc"
)

// Service implements import_sstpb.ImportSSTServer.
type Service struct {
	import_sstpb.UnimplementedImportSSTServer
	Host *service.Host
	// Loader is nil if the storage cannot ingest tables.
	Loader storage.Loader
	// Begin is called before an ingest is proposed, and returns the callback for its outcome. An ingest changes
	// keys without their latches, and causes a gap in change feeds (closedts.Service.AfterStamp).
	Begin func(regionID uint64, done func(error)) func(error)
	// Reserving reports whether the cluster reserves the keys of keyspaces, but does not have keyspaces yet.
	Reserving func() bool
}

// Tables are admitted like the requests that write the same kind of rows.
var (
	likeRawPut   = commands.Applicant{Name: "raw_batch_put", Mode: keyspace.Raw, Writes: true, Staged: true}
	likePrewrite = commands.Applicant{Name: "prewrite", Mode: keyspace.Txn, Writes: true, Staged: true}
)

// SwitchMode succeeds and changes nothing: a store can ingest tables at any time, without a special mode.
func (*Service) SwitchMode(context.Context, *import_sstpb.SwitchModeRequest) (*import_sstpb.SwitchModeResponse,
	error,
) {
	return &import_sstpb.SwitchModeResponse{}, nil
}

// GetMode returns the only mode.
func (*Service) GetMode(context.Context, *import_sstpb.GetModeRequest) (*import_sstpb.GetModeResponse, error) {
	return &import_sstpb.GetModeResponse{Mode: import_sstpb.SwitchMode_Normal}, nil
}

// RawWrite creates a table of raw rows.
func (i *Service) RawWrite(stream import_sstpb.ImportSST_RawWriteServer) error {
	return i.receive(stream, likeRawPut, func(metas []*import_sstpb.SSTMeta, failed *import_sstpb.Error) error {
		return stream.SendAndClose(&import_sstpb.RawWriteResponse{Metas: metas, Error: failed})
	})
}

// Write creates tables of versions of transactions' keys.
func (i *Service) Write(stream import_sstpb.ImportSST_WriteServer) error {
	return i.receive(stream, likePrewrite, func(metas []*import_sstpb.SSTMeta, failed *import_sstpb.Error) error {
		return stream.SendAndClose(&import_sstpb.WriteResponse{Metas: metas, Error: failed})
	})
}

// receive creates tables of a stream's rows, up to the stream's end or the first error, and answers.
func (i *Service) receive(stream grpc.ServerStream, like commands.Applicant,
	answer func([]*import_sstpb.SSTMeta, *import_sstpb.Error) error,
) error {
	return i.Host.UntilStopping(func() error {
		l := ingestion{Service: i, like: like}
		defer l.discard()
		var err error
		for err == nil {
			broken := stream.RecvMsg(&l.msg)
			if stderrors.Is(broken, io.EOF) {
				break
			}
			if broken != nil {
				return broken // a broken stream cannot carry an answer
			}
			err = l.take(stream.Context())
		}
		metas, err := l.finish(err)
		failed := l.failure(err)
		if failed != nil && rpc.Java.Sent(stream.Context()) { // it reads no error in the answer
			return status.Error(codes.FailedPrecondition, failed.Message)
		}
		return answer(metas, failed)
	})
}

// ingestion is one stream of rows for one region, from which tables are built.
type ingestion struct {
	*Service
	rows ingest.Rows
	like commands.Applicant
	msg  ingestMessage
	meta *import_sstpb.SSTMeta
	from request.Client
	cf   engine.CF
	to   storage.TableWriter
	// issued is the greatest timestamp of its messages that the scheduler is known to have issued.
	issued uint64
}

// take processes the last received message.
func (l *ingestion) take(ctx context.Context) error {
	switch {
	case l.msg.meta != nil:
		return l.begin(ctx, l.msg.context, l.msg.meta)
	case l.to == nil:
		return errNoMeta
	}
	first, ts, err := l.msg.times()
	if err != nil {
		return err
	}
	if l.like.Mode == keyspace.Txn {
		if err := l.rows.CheckVersions(first); err != nil {
			return err
		}
		if err := l.awaitIssued(ctx, first); err != nil {
			return err
		}
		return l.eachRow(ctx, func(row ingest.Row) error { return l.rows.Version(l.to, row, first) })
	}
	if err := l.rows.CheckRawBatch(first, ts); err != nil {
		return err
	}
	if first > 0 { // a TTL, which starts at ts
		if err := l.awaitIssued(ctx, ts); err != nil {
			return err
		}
	}
	return l.eachRow(ctx, func(row ingest.Row) error { return l.rows.Raw(l.to, l.cf, row, first, ts) })
}

// awaitIssued asks the scheduler about a timestamp once, although each message has it.
func (l *ingestion) awaitIssued(ctx context.Context, ts uint64) error {
	if ts <= l.issued {
		return nil
	}
	err := l.Host.AwaitIssued(ctx, ts)
	if err == nil {
		l.issued = ts
	}
	return err
}

// eachRow calls visit for each row of the last message.
func (l *ingestion) eachRow(ctx context.Context, visit func(ingest.Row) error) error {
	q := l.like
	q.Version, q.Point, q.Rights = l.rows.Layout, true, l.Host.Rights(ctx)
	return l.msg.rows(func(row ingest.Row) error {
		q.Key, q.Uses.Adds = row.Key, len(row.Key)+len(row.Value)
		if _, err := l.Host.Gate.Admit(ctx, &q); err != nil {
			return err
		}
		return visit(row)
	})
}

func (l *ingestion) begin(ctx context.Context, c *kvrpcpb.Context, meta *import_sstpb.SSTMeta) error {
	switch {
	case l.Loader == nil:
		return &request.InvalidError{Reason: "this storage does not support bulk loads"}
	case l.meta != nil:
		return &request.InvalidError{Reason: "a bulk load has one description of its table, at its beginning"}
	case len(meta.Uuid) == 0 || len(meta.Uuid) > maxLoadID:
		return &request.InvalidError{Reason: fmt.Sprintf("a table needs a uuid of 1 to %d bytes, not %d", maxLoadID,
			len(meta.Uuid))}
	}
	if c == nil { // the client for Java names its version only in the description
		c = &kvrpcpb.Context{}
		if meta.ApiVersion == keyspace.V2 {
			c.ApiVersion = keyspace.V2
		}
	}
	l.like.Source = c.GetRequestSource()
	q := l.like
	q.Version, q.Claims, q.Alone, q.Rights = c.GetApiVersion(), true, true, l.Host.Rights(ctx)
	if q.Version == keyspace.V2 { // a refusal names the keyspace
		q.Key = keyspace.Prefix(q.Mode, c.GetKeyspaceId()&0xFFFFFF)
	}
	l.meta, l.from = meta, l.Host.ClientOf(ctx, c, q.Mode)
	at, err := loadTarget(c, meta)
	l.rows.Rules = rawkv.RulesFor(l.Host.Rules, c)
	if err == nil {
		l.cf, err = l.rows.ParseCF(meta.CfName)
	}
	if err == nil {
		_, err = l.Host.Gate.Admit(ctx, &q) // each row passes it again, with its key
	}
	if err == nil {
		l.to, err = l.Loader.WriteTables(at, meta.Uuid)
	}
	return err
}

// maxLoadID is the length of the longest uuid. Most have 16 bytes.
const maxLoadID = 64

// loadTarget returns the region that a table is for. The context may be missing.
func loadTarget(c *kvrpcpb.Context, meta *import_sstpb.SSTMeta) (storage.Target, error) {
	at, err := request.TargetOf(c)
	at.RegionID, at.Epoch = meta.RegionId, meta.RegionEpoch
	return at, err
}

var errNoMeta = &request.InvalidError{Reason: "a bulk load begins with a description of its table (meta)"}

// finish makes the tables durable and describes them, unless there was an error.
func (l *ingestion) finish(err error) (metas []*import_sstpb.SSTMeta, _ error) {
	if err == nil && l.to == nil {
		err = errNoMeta
	}
	if err != nil {
		return nil, err
	}
	tables, err := l.to.Finish()
	for i := range tables {
		metas = append(metas, l.describe(&tables[i]))
	}
	return metas, err
}

func (l *ingestion) describe(t *storage.Table) *import_sstpb.SSTMeta {
	return &import_sstpb.SSTMeta{
		Uuid: l.meta.Uuid, RegionId: l.meta.RegionId, RegionEpoch: l.meta.RegionEpoch, CfName: t.CF.String(),
		Range: &import_sstpb.Range{Start: t.First, End: t.Last}, Crc32: t.Sum, Length: t.Bytes,
		TotalKvs: t.Keys, TotalBytes: t.Bytes,
	}
}

func (l *ingestion) discard() {
	l.msg.free()
	if l.to != nil {
		l.to.Discard()
	}
}

// failure returns an error in the form that these responses carry.
func (l *ingestion) failure(err error) *import_sstpb.Error {
	if err == nil {
		return nil
	}
	f := request.NewFailure(err, l.meta.GetRegionId()).For(l.from)
	return &import_sstpb.Error{Message: cmp.Or(f.Region.GetMessage(), err.Error()), StoreError: f.Region}
}

// Ingest makes one table visible.
func (i *Service) Ingest(ctx context.Context, req *import_sstpb.IngestRequest) (*import_sstpb.IngestResponse, error) {
	return i.MultiIngest(ctx, &import_sstpb.MultiIngestRequest{
		Context: req.Context, Ssts: []*import_sstpb.SSTMeta{req.Sst},
	})
}

// MultiIngest atomically makes the tables of one ingest visible.
func (i *Service) MultiIngest(ctx context.Context, req *import_sstpb.MultiIngestRequest) (
	*import_sstpb.IngestResponse, error,
) {
	if i.Loader == nil {
		return nil, status.Error(codes.Unimplemented, "method MultiIngest not implemented: this storage does not support bulk loads")
	}
	if err := i.Host.CheckCluster(req.Context); err != nil {
		return nil, err
	}
	at, tables, err := ingestOf(req)
	if err == nil { // the rows were checked when they arrived, but they may replace others of the region
		q := commands.Applicant{Version: req.Context.GetApiVersion(), Writes: true, Key: req.Ssts[0].GetRange().GetStart()}
		q.Source = req.Context.GetRequestSource()
		for _, t := range tables {
			q.Uses.Adds += int(min(t.Bytes, math.MaxInt32))
		}
		err = i.Host.AdmitIn(ctx, at, q)
	}
	if err == nil {
		err = i.checkReserved(req.Ssts)
	}
	if err == nil {
		ended := make(chan error, 1)
		i.Loader.Ingest(ctx, at, tables, i.Begin(at.RegionID, func(err error) { ended <- err }))
		err = <-ended
	}
	var first []byte
	if len(req.Ssts) > 0 {
		first = req.Ssts[0].GetRange().GetStart()
	}
	mode, _ := keyspace.ModeOf(first)
	f := request.NewFailure(err, at.RegionID).For(i.Host.ClientOf(ctx, req.Context, mode))
	return &import_sstpb.IngestResponse{Error: f.AsRegionError()}, nil
}

// checkReserved returns an error for tables that may contain keys which the cluster has begun to reserve for
// keyspaces. When it has keyspaces, no region has such keys beside others, so the client must write new
// tables.
func (i *Service) checkReserved(ssts []*import_sstpb.SSTMeta) error {
	if !i.Reserving() {
		return nil
	}
	for _, meta := range ssts {
		if r := meta.GetRange(); keyspace.Overlaps(r.GetStart(), append(bytes.Clone(r.GetEnd()), 0)) {
			return service.ErrReserved
		}
	}
	return nil
}

func ingestOf(req *import_sstpb.MultiIngestRequest) (at storage.Target, tables []storage.Table, err error) {
	if len(req.Ssts) == 0 || req.Ssts[0] == nil {
		return at, nil, &request.InvalidError{Reason: "an ingest needs the description of at least one table (sst)"}
	}
	for i, meta := range req.Ssts {
		cf, err := request.ParseCF(meta.GetCfName())
		if err != nil {
			return at, nil, err
		}
		if i == 0 {
			if at, err = loadTarget(req.Context, meta); err != nil {
				return at, nil, err
			}
		}
		if meta.RegionId != at.RegionID || !region.SameEpoch(meta.RegionEpoch, at.Epoch) {
			return at, nil, &request.InvalidError{Reason: "the tables of one ingest are for one region with one epoch"}
		}
		tables = append(tables, storage.Table{
			CF: cf, ID: meta.Uuid, Sum: meta.Crc32, Keys: meta.TotalKvs, Bytes: meta.TotalBytes,
		})
	}
	return at, tables, nil
}
