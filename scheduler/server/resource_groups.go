package server

import (
	"bytes"
	"context"
	stderrors "errors"
	"io"
	"math"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/resource_manager"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// defaultGroup is the resource group of clients with resource control that name no other group. It is the
// only one, and limits nothing.
const defaultGroup = "default"

// resourceGroups serves clients with resource control, whose requests would all fail without a group. The
// clients enforce the limits of a group themselves, and request tokens here.
type resourceGroups struct {
	resource_manager.UnimplementedResourceManagerServer
}

// unlimited returns the settings of a group that limits nothing. Without a burst limit of -1, a client would
// begin to slow down its requests.
func unlimited() *resource_manager.TokenLimitSettings {
	return &resource_manager.TokenLimitSettings{FillRate: math.MaxInt32, BurstLimit: -1}
}

func describeDefaultGroup(keyspace *resource_manager.KeyspaceIDValue) *resource_manager.ResourceGroup {
	if keyspace == nil {
		keyspace = &resource_manager.KeyspaceIDValue{Value: math.MaxUint32}
	}
	return &resource_manager.ResourceGroup{
		Name: defaultGroup, Mode: resource_manager.GroupMode_RUMode, Priority: 8, KeyspaceId: keyspace,
		RUSettings: &resource_manager.GroupRequestUnitSettings{
			RU: &resource_manager.TokenBucket{Settings: unlimited()},
		},
	}
}

// ListResourceGroups returns the default group.
func (resourceGroups) ListResourceGroups(_ context.Context, req *resource_manager.ListResourceGroupsRequest) (
	*resource_manager.ListResourceGroupsResponse, error,
) {
	return &resource_manager.ListResourceGroupsResponse{
		Groups: []*resource_manager.ResourceGroup{describeDefaultGroup(req.GetKeyspaceId())},
	}, nil
}

// GetResourceGroup returns the default group. For any other group it returns the error name that clients
// expect.
func (resourceGroups) GetResourceGroup(_ context.Context, req *resource_manager.GetResourceGroupRequest) (
	*resource_manager.GetResourceGroupResponse, error,
) {
	if name := req.GetResourceGroupName(); name != defaultGroup {
		return nil, status.Errorf(codes.Unknown,
			"[PD:resourcemanager:ErrGroupNotExists]the %s resource group does not exist", name)
	}
	return &resource_manager.GetResourceGroupResponse{Group: describeDefaultGroup(req.GetKeyspaceId())}, nil
}

// errOneGroup is the answer to every change of groups.
var errOneGroup = status.Error(codes.Unimplemented,
	"resource groups cannot be changed: there is only the group default, which limits nothing")

// AddResourceGroup returns errOneGroup.
func (resourceGroups) AddResourceGroup(context.Context, *resource_manager.PutResourceGroupRequest) (
	*resource_manager.PutResourceGroupResponse, error,
) {
	return nil, errOneGroup
}

// ModifyResourceGroup returns errOneGroup.
func (resourceGroups) ModifyResourceGroup(context.Context, *resource_manager.PutResourceGroupRequest) (
	*resource_manager.PutResourceGroupResponse, error,
) {
	return nil, errOneGroup
}

// DeleteResourceGroup returns errOneGroup.
func (resourceGroups) DeleteResourceGroup(context.Context, *resource_manager.DeleteResourceGroupRequest) (
	*resource_manager.DeleteResourceGroupResponse, error,
) {
	return nil, errOneGroup
}

// AcquireTokenBuckets grants all tokens at once. It answers every message, because the client waits for the
// answer.
func (resourceGroups) AcquireTokenBuckets(stream resource_manager.ResourceManager_AcquireTokenBucketsServer) error {
	for {
		req, err := stream.Recv()
		if stderrors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		res := new(resource_manager.TokenBucketsResponse)
		for _, q := range req.GetRequests() {
			if q.GetResourceGroupName() == defaultGroup {
				res.Responses = append(res.Responses, grant(q))
			}
		}
		if err := stream.Send(res); err != nil {
			return err
		}
	}
}

func grant(q *resource_manager.TokenBucketRequest) *resource_manager.TokenBucketResponse {
	res := &resource_manager.TokenBucketResponse{ResourceGroupName: q.ResourceGroupName, KeyspaceId: q.KeyspaceId}
	for _, item := range q.GetRuItems().GetRequestRU() {
		res.GrantedRUTokens = append(res.GrantedRUTokens, &resource_manager.GrantedRUTokenBucket{
			Type: item.GetType(), GrantedTokens: &resource_manager.TokenBucket{Settings: unlimited(), Tokens: item.GetValue()},
		})
	}
	return res
}

// resourceSettings is the prefix of the keys at which clients look for settings of resource control. There
// are none.
var resourceSettings = []byte("resource_group/")

// metaStorage returns an empty answer to Get. Clients request settings that this scheduler does not have;
// without the service they would wait for some seconds at their start.
type metaStorage struct {
	meta_storagepb.UnimplementedMetaStorageServer
	server *Server
}

func (m *metaStorage) Get(context.Context, *meta_storagepb.GetRequest) (*meta_storagepb.GetResponse, error) {
	node, err := m.server.running()
	if err != nil {
		return nil, err
	}
	return &meta_storagepb.GetResponse{Header: &meta_storagepb.ResponseHeader{ClusterId: node.ClusterID()}}, nil
}

// Watch sends nothing, because the settings of resource control never change. The stream stays open, because
// otherwise the client would repeat the request without end.
func (m *metaStorage) Watch(req *meta_storagepb.WatchRequest, stream meta_storagepb.MetaStorage_WatchServer) error {
	if !bytes.HasPrefix(req.GetKey(), resourceSettings) {
		// The path is no user's data.
		return status.Errorf(codes.Unimplemented, "only keys that begin with %s can be watched", resourceSettings)
	}
	<-stream.Context().Done()
	return stream.Context().Err()
}
