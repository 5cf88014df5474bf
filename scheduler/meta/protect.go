package meta

import (
	"bytes"
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The client port is etcd's usual one, so people take it for an etcd of their own. One `etcdctl del ""
// --prefix` would delete the cluster's ID, its stores and the bounds of its timestamps. So the port refuses
// each request that could change the scheduler's records, or keep the scheduler from writing them, whatever
// rights its caller has. The schedulers of all releases write through their own etcd, and not through a port.
//
// Compactions and defragmentations are harmless, because a scheduler reads only the latest revision. etcd
// itself refuses to remove a member that the majority needs. Its gateway for JSON is off.

// The scheduler's keys are those from ownPrefix up to ownEnd.
const ownPrefix, ownEnd = "/pd/", "/pd0"

// Etcd returns the member's own client, whose requests pass no port. The caller must not close it.
func (n *Member) Etcd() *clientv3.Client { return n.client }

// refusal has the code that etcd's clients do not retry.
func refusal(why string) error {
	return status.Error(codes.FailedPrecondition, "this is the etcd of a Shoal scheduler, and nothing was changed: "+why)
}

// protect is the interceptor that refuses harmful requests.
func (n *Member) protect(ctx context.Context, req any, _ *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
	if err := n.checkHarmless(ctx, req); err != nil {
		return nil, err
	}
	return serve(ctx, req)
}

func (n *Member) checkHarmless(ctx context.Context, req any) error {
	if WritesOwnKeys(req) {
		return refusal("the keys below " + ownPrefix + " are the cluster's own records; name only keys and ranges outside of them")
	}
	switch r := req.(type) {
	case *etcdserverpb.LeaseRevokeRequest:
		return n.checkForeignLease(ctx, r.ID)
	case *etcdserverpb.AuthEnableRequest:
		return refusal("etcd's authentication would shut out the schedulers; use `shoal ctl access`")
	case *etcdserverpb.AlarmRequest:
		if r.Action == etcdserverpb.AlarmRequest_ACTIVATE {
			return refusal("an alarm would stop the schedulers' writes, and with them all timestamps")
		}
	case *etcdserverpb.DowngradeRequest:
		if r.Action == etcdserverpb.DowngradeRequest_ENABLE {
			return refusal("Shoal's release determines the version of its etcd")
		}
	case *etcdserverpb.MemberAddRequest:
		// In a larger group, etcd itself refuses a new voter that would cost the group its majority. So only a
		// second voter is refused here.
		voters := slices.DeleteFunc(n.Members(), func(m MemberInfo) bool { return m.Learner })
		if !r.IsLearner && len(voters) == 1 {
			return refusal("a second voter would stop the cluster until it runs; start a scheduler with --join")
		}
	case *etcdserverpb.MemberUpdateRequest:
		// A member has no name before its first start, and may then join again from another address.
		if slices.ContainsFunc(n.Members(), func(m MemberInfo) bool { return m.ID == r.ID && m.Name != "" }) {
			return refusal("a wrong address would cut the member off; use `shoal ctl member update`")
		}
	}
	return nil
}

// checkForeignLease refuses a lease that has one of the scheduler's keys. Its revocation would depose the
// leader, and renewals would keep a dead leader from being replaced.
func (n *Member) checkForeignLease(ctx context.Context, id int64) error {
	leases := v3rpc.NewLeaseServer(n.etcd.Server)
	lease, err := leases.LeaseTimeToLive(ctx, &etcdserverpb.LeaseTimeToLiveRequest{ID: id, Keys: true})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(lease.Keys, func(key []byte) bool { return bytes.HasPrefix(key, []byte(ownPrefix)) }) {
		return refusal("the lease belongs to a scheduler; `shoal ctl member leader resign` changes the leader")
	}
	return nil
}

// protectStream is protect for the stream that renews leases.
func (n *Member) protectStream(server any, s grpc.ServerStream, info *grpc.StreamServerInfo,
	serve grpc.StreamHandler,
) error {
	if info.FullMethod == "/etcdserverpb.Lease/LeaseKeepAlive" {
		s = renewals{s, n}
	}
	return serve(server, s)
}

type renewals struct {
	grpc.ServerStream
	n *Member
}

// RecvMsg implements grpc.ServerStream.
func (r renewals) RecvMsg(m any) error {
	if err := r.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return r.n.checkForeignLease(r.Context(), m.(*etcdserverpb.LeaseKeepAliveRequest).ID)
}

// WritesOwnKeys reports whether a request to etcd may change the scheduler's own records, such as the grants.
func WritesOwnKeys(req any) bool {
	overlaps := func(key, end []byte) bool {
		if len(end) == 0 {
			return bytes.HasPrefix(key, []byte(ownPrefix))
		}
		return string(key) < ownEnd && (string(end) > ownPrefix || string(end) == "\x00") // "\x00" means no end
	}
	inOp := func(op *etcdserverpb.RequestOp) bool {
		return WritesOwnKeys(op.GetRequestPut()) || WritesOwnKeys(op.GetRequestDeleteRange()) ||
			WritesOwnKeys(op.GetRequestTxn())
	}
	switch r := req.(type) {
	case *etcdserverpb.PutRequest:
		return overlaps(r.GetKey(), nil)
	case *meta_storagepb.PutRequest:
		return overlaps(r.GetKey(), nil)
	case *etcdserverpb.DeleteRangeRequest:
		return overlaps(r.GetKey(), r.GetRangeEnd())
	case *meta_storagepb.DeleteRequest:
		return overlaps(r.GetKey(), r.GetRangeEnd())
	case *v3lockpb.UnlockRequest: // it deletes any key
		return overlaps(r.GetKey(), nil)
	case *v3lockpb.LockRequest:
		return overlaps([]byte(string(r.GetName())+"/"), nil)
	case *v3electionpb.CampaignRequest:
		return overlaps([]byte(string(r.GetName())+"/"), nil)
	case *v3electionpb.ProclaimRequest:
		return overlaps(r.GetLeader().GetKey(), nil)
	case *v3electionpb.ResignRequest:
		return overlaps(r.GetLeader().GetKey(), nil)
	case *etcdserverpb.TxnRequest:
		return slices.ContainsFunc(r.GetSuccess(), inOp) || slices.ContainsFunc(r.GetFailure(), inOp)
	}
	return false
}
