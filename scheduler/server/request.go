package server

import (
	"errors"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

var (
	errNotLeader  = status.Error(codes.Unavailable, errtext.NotLeader)
	errNotStarted = status.Error(codes.Unavailable, "server not started")
)

// running returns this process's member of the group; an error while its etcd does not serve yet.
func (s *Server) running() (*meta.Member, error) {
	if node := s.node.Load(); node != nil {
		return node, nil
	}
	return nil, errNotStarted
}

// leads returns the term that serves a request, if the request is for this cluster.
func (s *Server) leads(h *pdpb.RequestHeader) (*term, error) {
	t := s.term.Load()
	if t == nil {
		return nil, errNotLeader
	}
	if h.GetClusterId() != t.clusterID {
		return nil, status.Errorf(codes.FailedPrecondition, errtext.MismatchClusterID+", need %d but got %d",
			t.clusterID, h.GetClusterId())
	}
	return t, nil
}

// header returns the header of an answer without an error.
func (t *term) header() *pdpb.ResponseHeader { return &pdpb.ResponseHeader{ClusterId: t.clusterID} }

func (t *term) failed(kind pdpb.ErrorType, message string) *pdpb.ResponseHeader {
	return &pdpb.ResponseHeader{ClusterId: t.clusterID, Error: &pdpb.Error{Type: kind, Message: message}}
}

// needsBootstrap returns an error header; nil if the cluster is bootstrapped.
func (t *term) needsBootstrap() *pdpb.ResponseHeader {
	if readRoutes(t, (*cluster.Cluster).Meta) != nil {
		return nil
	}
	return t.failed(pdpb.ErrorType_NOT_BOOTSTRAPPED, machine.ErrNotBootstrapped.Error())
}

// unavailable converts an error into a status after which clients look for the leader, and try again.
func unavailable(err error) error {
	if err == machine.ErrNotLeader {
		return errNotLeader
	}
	return status.Error(codes.Unavailable, err.Error())
}

// refused converts the machine's error into one to which clients react. This is a header with the reason or,
// if the leadership is lost, a status that makes the client look for the next leader.
func (t *term) refused(err error) (*pdpb.ResponseHeader, error) {
	var buried *cluster.TombstoneError
	switch {
	case endsTerm(err):
		return nil, unavailable(err)
	case err == machine.ErrNotBootstrapped:
		return t.failed(pdpb.ErrorType_NOT_BOOTSTRAPPED, err.Error()), nil
	case err == machine.ErrAlreadyBootstrapped:
		return t.failed(pdpb.ErrorType_ALREADY_BOOTSTRAPPED, err.Error()), nil
	case errors.As(err, &buried):
		return t.failed(pdpb.ErrorType_STORE_TOMBSTONE, err.Error()), nil
	}
	return t.failed(pdpb.ErrorType_UNKNOWN, err.Error()), nil
}
