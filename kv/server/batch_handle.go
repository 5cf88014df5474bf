package server

import (
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/kv/rawkv"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/rpc"
)

// callerBatch is one caller's part of the current message: the calls with its commands.
type callerBatch struct {
	*caller
	read  *readCall
	write *writeCall
	// reads: the message has reads of this caller. snap is their snapshot, if the region can be read at once.
	reads bool
	snap  rawkv.Snapshot
}

// callerBatches holds a stream's callers, by their encoded Context, and the calls of the current message.
type callerBatches struct {
	server *Server
	seen   map[string]*callerBatch
	loads  map[uint64]*regionLoad // by region
	writes []*writeCall
	// message is the batchRequest.pooled of the current message.
	message mem.Buffer
	// bounded is the context of the latest writes with a deadline, or nil.
	bounded *sharedDeadline
	// points are the message's point reads. readers are their callers, and targets the callers' regions.
	points  []pointRead
	readers []*callerBatch
	targets []storage.Target
	results []pointResult
	// sets are the message's tasks of the executor.
	sets request.TaskSets
	used []*callerBatch
	// large is set if the message could have more than rpc.MaxFields. Then fields counts those that are decoded.
	large  bool
	fields int
	// usage is what the message has used so far, without the reads of its task sets.
	usage byKind[messageUsage]
}

// maxCallers limits the number of remembered callers to about the number of a client's regions on this store.
// For a client that sends another Context with every request, this cache is useless but harmless.
const (
	maxCallers     = 1024
	maxContextSize = 4096 // the longest encoded Context that is remembered, in bytes
)

func (l *callerBatches) init(s *Server) {
	l.server = s
	l.seen, l.loads = make(map[string]*callerBatch), make(map[uint64]*regionLoad)
}

// find returns the callerBatch of an encoded Context. An error ends the stream.
func (l *callerBatches) find(encoded []byte) (*callerBatch, error) {
	if batch := l.seen[string(encoded)]; batch != nil {
		return batch, nil
	}
	if len(encoded) > maxContext {
		return nil, errLongContext
	}
	var c kvrpcpb.Context
	if err := c.Unmarshal(encoded); err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "a request's context cannot be decoded: %v", err)
	}
	from, err := l.server.newCaller(&c)
	if err != nil {
		return nil, err
	}
	from.load = l.load(from.at.RegionID)
	batch := &callerBatch{caller: from}
	if len(encoded) <= maxContextSize {
		if len(l.seen) >= maxCallers {
			clear(l.seen)
		}
		l.seen[string(encoded)] = batch
	}
	return batch, nil
}

// decode decodes a request. For the most frequent requests, equal Contexts are decoded only once. An error
// ends the stream.
func (l *callerBatches) decode(req message, body []byte, id uint64) error {
	num, typ, n := protowire.ConsumeTag(body)
	if num != contextField || typ != protowire.BytesType {
		return undecodable(id, req.Unmarshal(body))
	}
	encoded, size := protowire.ConsumeBytes(body[n:])
	if len(encoded) > maxContext {
		return errLongContext
	}
	var context **kvrpcpb.Context
	switch q := req.(type) {
	case *kvrpcpb.GetRequest:
		context = &q.Context
	case *kvrpcpb.PrewriteRequest:
		context = &q.Context
	case *kvrpcpb.BatchGetRequest:
		context = &q.Context
	case *kvrpcpb.PessimisticLockRequest:
		context = &q.Context
	case *kvrpcpb.BatchRollbackRequest:
		context = &q.Context
	case *kvrpcpb.RawCoprocessorRequest:
		context = &q.Context
	case *kvrpcpb.ScanRequest:
		context = &q.Context
	case *kvrpcpb.CommitRequest:
		context = &q.Context
	}
	if size < 0 || context == nil {
		return undecodable(id, req.Unmarshal(body))
	}
	batch, err := l.find(encoded)
	if err != nil {
		return err
	}
	if err := undecodable(id, req.Unmarshal(body[n+size:])); err != nil {
		return err
	}
	*context = batch.context
	return nil
}

// load returns the load of a region. The number of loads is limited: if there are too many, all are dropped,
// and their counts start again at zero.
func (l *callerBatches) load(regionID uint64) *regionLoad {
	load := l.loads[regionID]
	if load == nil {
		if len(l.loads) >= maxCallers {
			clear(l.loads)
		}
		load = new(regionLoad)
		l.loads[regionID] = load
	}
	return load
}

// startOver removes the calls of the previous message.
func (l *callerBatches) startOver() {
	for i, batch := range l.used {
		batch.write = nil
		l.used[i] = nil
	}
	for i, batch := range l.readers {
		batch.read, batch.reads, batch.snap = nil, false, rawkv.Snapshot{}
		l.readers[i] = nil
	}
	clear(l.writes)
	clear(l.points)
	clear(l.targets)
	l.sets, l.usage = request.TaskSets{}, byKind[messageUsage]{}
	l.used, l.writes = l.used[:0], l.writes[:0]
	l.points, l.readers, l.targets = l.points[:0], l.readers[:0], l.targets[:0]
}

// handle performs one message. It collects the point commands by caller, and issues the writes first, because
// other goroutines can work on them while this one serves the reads. An error ends the receiver.
func (st *stream) handle() error {
	msg, now := &st.message, time.Now()
	st.callers.startOver()
	st.callers.message = msg.pooled
	st.callers.large, st.callers.fields = msg.size > 2*rpc.MaxFields, 0
	for i := range msg.commands {
		c, id := &msg.commands[i], msg.ids[i]
		if c.method == otherMethod {
			continue
		}
		batch, err := st.callers.find(c.context)
		if err != nil {
			return err
		}
		st.callers.count(c.method, len(c.key)+len(c.value))
		st.callers.usage.of(c.method).noteKey(c.key, batch.rules.Layout)
		if err := st.gather(batch, c, id, now); err != nil {
			st.refuse(c, id, batch.failure(err))
		}
	}
	st.issueWrites()
	if len(st.callers.points) > 0 {
		return st.readPoints(st.beginPoints(now))
	}
	return st.handleOthers(now)
}

// handleOthers performs the rest of a message after its point commands. An error ends the receiver.
func (st *stream) handleOthers(now time.Time) error {
	msg := &st.message
	for i := range msg.commands {
		if c := &msg.commands[i]; c.method == otherMethod {
			if err := st.other(c, msg.ids[i], now); err != nil {
				return err
			}
		}
	}
	st.callers.usage.reads.addTo(st.meters.reads, now)
	st.callers.usage.writes.addTo(st.meters.writes, now)
	msg.free()
	return st.issueSets(now)
}

// count adds a command to the message's usage.
func (l *callerBatches) count(of method, size int) {
	if of.countsAsWrite() {
		l.usage.writes.Writes++
		l.usage.writes.WrittenBytes += uint64(size)
	} else {
		l.usage.reads.Reads++
	}
}

// gather adds a point command to a call of its callerBatch. An error is the command's answer.
func (st *stream) gather(batch *callerBatch, c *frame, id uint64, received time.Time) error {
	if st.refusal != nil {
		return st.refusal
	}
	if batch.refusal != nil {
		return batch.refusal
	}
	reads, err := st.admitPoint(batch, c)
	if err != nil {
		return err
	}
	if c.method == rawGet {
		return st.gatherRead(batch, c, id, reads)
	}
	if batch.write == nil {
		st.callers.used = append(st.callers.used, batch)
	}
	return st.gatherWrite(batch, c, id, received)
}

// refuse answers a command that is not part of a call.
func (st *stream) refuse(c *frame, id uint64, f request.Failure) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.answers.addBody(id, c.method, encode(f))
	st.answered()
	st.server.metrics.done(c.method, 1, 0, f)
}
