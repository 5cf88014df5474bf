package transport

import (
	"context"
	"strconv"
	"strings"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/region"
)

// The metadata of a stream between stores; RaftMessage has no fields for it.
const (
	clusterHeader = "shoal-cluster-id"
	fromHeader    = "shoal-from-store-id"
	toHeader      = "shoal-to-store-id"
	startHeader   = "shoal-from-boot"
)

// sender is the process at the other end of an incoming stream: a store, and the number of its start, which
// is 0 if the sender names none.
type sender struct{ store, start uint64 }

// identify returns a context for streams to that store.
func (t *Transport) identify(ctx context.Context, to uint64) context.Context {
	if t.opts.Start != 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, startHeader, strconv.FormatUint(t.opts.Start, 10))
	}
	return metadata.AppendToOutgoingContext(ctx,
		clusterHeader, strconv.FormatUint(t.opts.ClusterID, 10),
		fromHeader, strconv.FormatUint(t.opts.StoreID, 10),
		toHeader, strconv.FormatUint(to, 10))
}

// Ask performs a single call to another store, under the same rules as the streams. It returns an error if
// the answer comes from an earlier process of that store.
func (t *Transport) Ask(ctx context.Context, to uint64, call func(context.Context, ...grpc.CallOption) error) error {
	var answer metadata.MD
	if err := call(t.identify(ctx, to), grpc.Header(&answer)); err != nil {
		return err
	}
	start, err := strconv.ParseUint(strings.Join(answer.Get(startHeader), ""), 10, 64)
	if err != nil {
		return errors.Annotatef(err, "the answer of store %d does not identify its process", to)
	}
	return t.checkStart(sender{to, start})
}

// AdmitCall checks a call that another store has made with Ask, and returns an error if the call must be
// rejected. Otherwise it adds the number of this store's start to the response's header, which Ask checks.
func (t *Transport) AdmitCall(ctx context.Context) error {
	if _, err := t.admit(ctx); err != nil {
		return err
	}
	return grpc.SetHeader(ctx, metadata.Pairs(startHeader, strconv.FormatUint(t.opts.Start, 10)))
}

// admit returns the sender of an incoming stream, or the reason why the stream is rejected (S19: only the
// store and the cluster that a stream names accept it).
func (t *Transport) admit(ctx context.Context) (from sender, err error) {
	md, _ := metadata.FromIncomingContext(ctx)
	number := func(header string) uint64 {
		values := md.Get(header)
		if err == nil && len(values) != 1 {
			err = t.refuse(reasonMalformed, codes.InvalidArgument, "the stream's metadata has no "+header)
		}
		if err != nil {
			return 0
		}
		n, failed := strconv.ParseUint(values[0], 10, 64)
		if failed != nil {
			err = t.refuse(reasonMalformed, codes.InvalidArgument, "the stream's metadata has a malformed "+header)
		}
		return n
	}
	cluster, to := number(clusterHeader), uint64(0)
	from.store, to = number(fromHeader), number(toHeader)
	if len(md.Get(startHeader)) > 0 {
		from.start = number(startHeader)
	}
	switch {
	case err != nil:
		return sender{}, err
	case cluster != t.opts.ClusterID:
		return sender{}, t.refuse(reasonCluster, codes.FailedPrecondition, errtext.MismatchClusterID+", need "+
			strconv.FormatUint(t.opts.ClusterID, 10)+" but got "+strconv.FormatUint(cluster, 10))
	case to != t.opts.StoreID:
		return sender{}, t.refuseStore(to)
	}
	return from, t.checkStart(from)
}

// checkStart rejects a process if its store was started again later.
func (t *Transport) checkStart(from sender) error {
	if t.newest.Admits(from.store, from.start) {
		return nil
	}
	return t.refuse(reasonReplaced, codes.FailedPrecondition, "store "+strconv.FormatUint(from.store, 10)+
		" was started later than this process, which must not act for it any more")
}

// check rejects a message that must not arrive on a stream from that store.
func (t *Transport) check(m *raft_serverpb.RaftMessage, from sender) error {
	switch {
	case m.GetToPeer() == nil || m.FromPeer == nil:
		return t.refuse(reasonMalformed, codes.InvalidArgument,
			"the raft message does not say from which peer to which it goes")
	case m.ToPeer.StoreId != t.opts.StoreID:
		return t.refuseStore(m.ToPeer.StoreId)
	case m.FromPeer.StoreId != from.store:
		return t.refuse(reasonStore, codes.InvalidArgument, "store not match: a message from store "+
			strconv.FormatUint(m.FromPeer.StoreId, 10)+" came on a stream from store "+strconv.FormatUint(from.store, 10))
	}
	return nil
}

func (t *Transport) refuseStore(to uint64) error {
	reason := &region.StoreNotMatchError{Requested: to, Actual: t.opts.StoreID}
	return t.refuse(reasonStore, codes.FailedPrecondition, "store not match: "+reason.Error())
}

func (t *Transport) refuse(reason string, code codes.Code, text string) error {
	t.metrics.refused.WithLabelValues(reason).Inc()
	return status.Error(code, text)
}
