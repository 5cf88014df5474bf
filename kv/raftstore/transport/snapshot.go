package transport

import (
	"context"
	stderrors "errors"
	"io"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

// chunkSize is the approximate number of a snapshot's bytes in one message. Together with one more block of
// pairs (64 KiB, except for large values), they fit into a buffer of 1 MiB.
const chunkSize = 1<<20 - 80<<10

// The sending side: a queue of messages, a few workers, a connection for every transfer.

var errQueueFull = errors.New("too many snapshots are waiting")

// queueSnapshot passes a snapshot message to the workers. If too many are waiting, it reports a failure, and
// the leader tries again. It writes no message to the log, because a thousand new regions would fill the log
// with them.
func (t *Transport) queueSnapshot(m *raft_serverpb.RaftMessage) {
	if t.ctx.Err() != nil {
		return
	}
	select {
	case t.sends <- m:
	default:
		t.metrics.dropped.WithLabelValues(reasonQueueFull).Inc()
		t.metrics.countSnapshot(sendSnapshot, errQueueFull)
		t.opts.Handler.SnapshotSent(m.RegionId, m.ToPeer.GetId(), false)
	}
}

// sendSnapshots is the loop of one worker.
func (t *Transport) sendSnapshots() {
	for {
		select {
		case m := <-t.sends:
			t.transfer(m)
		case <-t.retire:
			return
		case <-t.ctx.Done():
			return
		}
	}
}

// transfer sends a snapshot and reports the result. Nothing can interrupt a read of the snapshot's data, so
// the worker leaves a stalled transfer behind if Limits.SnapshotsStuck allows it. The result is still
// reported only after the read has returned. Otherwise raft would try again at once, and the reads that hang
// would pile up.
func (t *Transport) transfer(m *raft_serverpb.RaftMessage) {
	ctx, cancel := context.WithCancelCause(t.ctx)
	done := make(chan struct{})
	t.wg.Go(func() {
		defer close(done)
		defer cancel(nil)
		if err := t.sendSnapshot(ctx, cancel, m); t.ctx.Err() == nil {
			t.reportSnapshot(m, err)
		}
	})
	<-ctx.Done()
	select {
	case <-done:
		return
	case <-time.After(stuckAfter):
	}
	t.log.Warn("a read of a snapshot does not return, so a replica cannot catch up", zap.Uint64("region-id", m.RegionId),
		zap.Stringer("to", m.ToPeer))
	select {
	case <-done:
	case t.stuck <- struct{}{}:
		t.wg.Go(func() {
			<-done
			<-t.stuck
		})
	}
}

// stuckAfter is how long a worker waits for a cancelled transfer to return. If the transfer takes longer, a
// read of its data hangs.
const stuckAfter = time.Second

func (t *Transport) reportSnapshot(m *raft_serverpb.RaftMessage, err error) {
	t.metrics.countSnapshot(sendSnapshot, err)
	if err != nil {
		t.log.Warn("sending a snapshot failed", zap.Uint64("region-id", m.RegionId), zap.Stringer("to", m.ToPeer),
			zap.Error(err))
	}
	t.opts.Handler.SnapshotSent(m.RegionId, m.ToPeer.GetId(), err == nil)
}

// sendSnapshot calls cancel when the transfer stalls, and before it closes the snapshot.
func (t *Transport) sendSnapshot(ctx context.Context, cancel context.CancelCauseFunc, m *raft_serverpb.RaftMessage) (
	err error,
) {
	source, err := t.opts.Snapshots.OpenToSend(snapshotKey(m))
	if err != nil {
		return err
	}
	defer func() {
		if closed := source.Close(); err == nil {
			err = closed
		}
	}()
	var header *receiverHeader
	defer func() {
		cancel(nil)
		header.join()
	}()
	// Without this watchdog, a receiver that answers pings but does not read would block the worker.
	stall := t.opts.Limits.SnapshotStall
	watchdog := time.AfterFunc(stall, func() { cancel(errors.Errorf("no progress for %s", stall)) })
	defer watchdog.Stop()
	defer func() {
		if cause := context.Cause(ctx); cause != nil && err != nil {
			err = cause
		}
	}()

	r := t.remote(m.ToPeer.GetStoreId())
	if r == nil {
		return context.Canceled
	}
	conn, err := r.dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close() // its stream has ended
	stream, err := tikvpb.NewTikvClient(conn).Snapshot(t.identify(ctx, r.storeID))
	if err != nil {
		return errors.Annotatef(err, "open a snapshot stream to %s", conn.Target())
	}
	header = awaitHeader(stream)
	watchdog.Reset(stall)
	if err = stream.Send(&raft_serverpb.SnapshotChunk{Message: m}); err == nil {
		source.SendTables(header.tableForm())
		err = SendFile(stream, source, func() { watchdog.Reset(stall) })
	}
	if err != nil && err != io.EOF { // io.EOF means that the receiver ended the stream: its answer has the reason
		return errors.Trace(err) // cancels the stream: the receiver drops its data
	}
	watchdog.Reset(stall)
	_, err = stream.CloseAndRecv()
	return errors.Annotatef(err, "snapshot stream to %s", conn.Target())
}

// SendFile sends a whole file as the data of SnapshotChunks. It calls progress before each of them. An error
// of the stream is the one that SendMsg has returned.
func SendFile(to interface{ SendMsg(m any) error }, source *snapfile.Stream, progress func()) error {
	memory := make(chunkMemory, chunksInFlight)
	for {
		data, err := nextChunk(*memory.Get(chunkSize), source)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return errors.Annotate(err, "read the snapshot")
		}
		if err := sendData(to, data, memory, progress); err != nil {
			return err
		}
	}
}

// sendData sends a chunk, and releases its memory when grpc has sent it.
func sendData(to interface{ SendMsg(m any) error }, data []byte, memory chunkMemory, progress func()) error {
	if len(data) <= maxInMessage {
		progress()
		return to.SendMsg(&sentData{data, memory})
	}
	for rest := data; len(rest) > 0; { // a large value makes a large block: its memory is not reused
		n := min(len(rest), maxInMessage)
		progress()
		if err := to.SendMsg(&sentData{data: rest[:n]}); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// maxInMessage is the size above which a chunk is sent in several messages.
const maxInMessage = 2 * chunkSize

// tableFormKey is the key in a receiver's header that names the form in which tables may be sent.
const tableFormKey = "shoal-snapshot-lanes"

// tableFormWait is how long the sender waits for that header. A receiver of an earlier build does not send
// one.
const tableFormWait = time.Second

// receiverHeader is the header that a receiver sends before the first block.
type receiverHeader struct {
	// came is closed when the header has arrived, or can no longer arrive.
	came chan struct{}
	form string
}

func awaitHeader(stream tikvpb.Tikv_SnapshotClient) *receiverHeader {
	h := &receiverHeader{came: make(chan struct{})}
	go func() { // joined by join
		defer close(h.came)
		header, _ := stream.Header() // an error is the stream's, and shows when the next message is sent
		h.form = strings.Join(header.Get(tableFormKey), "")
	}()
	return h
}

// tableForm returns the form in which tables may be sent. It is empty if they may not, or if the header does
// not arrive in time.
func (h *receiverHeader) tableForm() string {
	select {
	case <-h.came:
		return h.form
	case <-time.After(tableFormWait):
		return ""
	}
}

// join waits for the goroutine, which ends with the stream. h may be nil.
func (h *receiverHeader) join() {
	if h != nil {
		<-h.came
	}
}

// nextChunk appends the snapshot's next blocks to data. It appends only whole blocks, so that the receiver
// need not join them. After the last block it returns io.EOF.
func nextChunk(data []byte, source *snapfile.Stream) ([]byte, error) {
	for len(data) < chunkSize {
		var err error
		if data, err = source.Next(data); err == io.EOF && len(data) > 0 {
			break
		} else if err != nil {
			return nil, err
		}
	}
	return data, nil
}

// snapshotKey returns the key of a message's snapshot, which is the same on both sides.
func snapshotKey(m *raft_serverpb.RaftMessage) snapfile.Key {
	at := m.GetMessage().GetSnapshot().GetMetadata()
	return snapfile.Key{RegionID: m.GetRegionId(), Term: at.GetTerm(), Index: at.GetIndex()}
}

// The receiving side: one stream, one file, one message.

// Snapshot receives one region snapshot, and delivers its message when the snapshot is complete and verified.
func (t *Transport) Snapshot(stream tikvpb.Tikv_SnapshotServer) error {
	from, err := t.admit(stream.Context())
	if err != nil {
		return err
	}
	return t.untilClose(func() error {
		if t.receives.Add(1) > t.maxReceives.Load() {
			t.receives.Add(-1)
			return t.refuse(reasonBusy, codes.ResourceExhausted, "too many snapshots are being received")
		}
		m, err := t.receiveSnapshot(stream, from)
		t.receives.Add(-1) // before Deliver, which may block
		t.metrics.countSnapshot(receiveSnapshot, err)
		if err != nil {
			t.log.Warn("receiving a snapshot failed", zap.Uint64("region-id", m.GetRegionId()),
				zap.Uint64("from-store-id", from.store), zap.Error(err))
			return err
		}
		if err := t.checkStart(from); err != nil {
			return err
		}
		t.metrics.received.Inc()
		t.opts.Handler.Deliver([]*raft_serverpb.RaftMessage{m})
		return stream.SendAndClose(new(raft_serverpb.Done))
	})
}

// receiveSnapshot returns the stream's message after the snapshot has arrived completely.
func (t *Transport) receiveSnapshot(stream tikvpb.Tikv_SnapshotServer, from sender) (*raft_serverpb.RaftMessage,
	error,
) {
	chunk := new(receivedChunk)
	defer chunk.free()
	if err := stream.RecvMsg(chunk); err != nil {
		return nil, err
	}
	m := chunk.message
	if err := t.check(m, from); err != nil {
		return m, err
	}
	if !isSnapshot(m) || m.Message.GetSnapshot().GetMetadata() == nil {
		return m, t.refuse(reasonMalformed, codes.InvalidArgument, "the first chunk has no snapshot message")
	}
	file, err := t.opts.Snapshots.Receive(snapshotKey(m))
	switch {
	case stderrors.Is(err, snapfile.ErrExists):
		return m, nil // complete, from an earlier transfer whose message may have been lost
	case stderrors.Is(err, snapfile.ErrBusy):
		return m, status.Error(codes.Aborted, err.Error())
	case err != nil:
		return m, t.refuseSnapshot(err)
	}
	defer file.Abort()
	if err := file.Expect(m.Message.Snapshot, storemsg.NeedsReserve(m)); err != nil {
		return m, t.refuseSnapshot(err)
	}
	if err := stream.SendHeader(metadata.Pairs(tableFormKey, file.TableForm())); err != nil {
		return m, err
	}
	for {
		if err := t.paceInbound(stream.Context(), chunk.data.Len()); err != nil {
			return m, status.FromContextError(err).Err()
		}
		for _, b := range chunk.data {
			if _, err := file.Write(b.ReadOnlyData()); err != nil {
				return m, t.refuseSnapshot(err)
			}
		}
		if err := stream.RecvMsg(chunk); err == io.EOF {
			break
		} else if err != nil {
			return m, err
		}
	}
	// After a pause of this process, old snapshots wait in its sockets. Their senders have given up and reported
	// that to raft, so accepting them would only cause another transfer.
	if err := stream.Context().Err(); err != nil {
		return m, status.FromContextError(err).Err()
	}
	if _, err := file.Commit(); err != nil {
		return m, t.refuseSnapshot(err)
	}
	return m, nil
}

// refuseSnapshot returns the status for the sender: the received data is damaged, this store's disk has no
// room for it, or the store has failed.
func (t *Transport) refuseSnapshot(err error) error {
	var corrupt *snapfile.CorruptError
	if stderrors.As(err, &corrupt) {
		return t.refuse(reasonCorrupt, codes.DataLoss, corrupt.Error())
	}
	if stderrors.Is(err, snapfile.ErrNoSpace) {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	return status.Error(codes.Internal, err.Error())
}

// paceInbound waits until n more bytes may be received. The stream's flow control makes the sender wait too.
func (t *Transport) paceInbound(ctx context.Context, n int) error {
	for n > 0 {
		part := min(n, t.inbound.Burst())
		if err := t.inbound.WaitN(ctx, part); err != nil {
			return err
		}
		n -= part
	}
	return nil
}
