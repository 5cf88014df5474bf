package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

// GetMembers returns the members. Every member answers it, whatever cluster id the request has, because
// clients use it to learn the id and find the leader.
func (s *service) GetMembers(ctx context.Context, _ *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	node, err := s.running()
	if err != nil {
		return nil, err
	}
	s.noteSeeker(ctx, node.ClusterID())
	s.awaitReplacement(ctx, node)
	res := &pdpb.GetMembersResponse{Header: &pdpb.ResponseHeader{ClusterId: node.ClusterID()}}
	for _, m := range node.Members() {
		res.Members = append(res.Members, memberPB(m))
	}
	if m, ok := node.Leader(); ok {
		res.Leader = memberPB(m)
	} else if rpc.Rust.Sent(ctx) {
		// The client for Python may keep an answer without a leader, and then panics whenever it reconnects.
		return nil, status.Error(codes.Unavailable, errtext.NoLeader)
	}
	if m, ok := node.EtcdLeader(); ok {
		res.EtcdLeader = memberPB(m)
	}
	return res, nil
}

func memberPB(m meta.MemberInfo) *pdpb.Member {
	return &pdpb.Member{Name: m.Name, MemberId: m.ID, PeerUrls: m.PeerURLs, ClientUrls: m.ClientURLs}
}

// GetClusterInfo returns that this service allocates timestamps, and not a separate one. Every member answers
// it.
func (s *service) GetClusterInfo(context.Context, *pdpb.GetClusterInfoRequest) (*pdpb.GetClusterInfoResponse, error) {
	node, err := s.running()
	if err != nil {
		return nil, err
	}
	return &pdpb.GetClusterInfoResponse{
		Header:       &pdpb.ResponseHeader{ClusterId: node.ClusterID()},
		ServiceModes: []pdpb.ServiceMode{pdpb.ServiceMode_PD_SVC_MODE},
	}, nil
}
