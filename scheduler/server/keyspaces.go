package server

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// keyspaces serves clients of API version 2, which look up their keyspace when they start. A cluster with
// data of API version 1 has no keyspaces. Programs that list them, such as TiDB's garbage collector, then
// work on the whole range.
type keyspaces struct {
	keyspacepb.UnimplementedKeyspaceServer
	*Server
}

// keyspaces returns the keyspaces that clients can open.
func (t *term) keyspaces() (list []*keyspacepb.KeyspaceMeta) {
	var all []api.Keyspace
	t.Read(func(m *machine.Term) { all = m.Keyspaces() })
	for _, k := range all {
		if !k.Creating {
			list = append(list, &keyspacepb.KeyspaceMeta{
				Id: k.ID, Name: k.Name, State: keyspacepb.KeyspaceState(keyspacepb.KeyspaceState_value[string(k.State)]),
				CreatedAt: k.CreatedAt, StateChangedAt: k.StateChangedAt, Config: k.Config,
			})
		}
	}
	return list
}

// GetAllKeyspaces returns the keyspaces from an ID on.
func (s *keyspaces) GetAllKeyspaces(ctx context.Context, req *keyspacepb.GetAllKeyspacesRequest) (
	*keyspacepb.GetAllKeyspacesResponse, error,
) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	list := t.keyspaces()
	list = slices.DeleteFunc(list, func(k *keyspacepb.KeyspaceMeta) bool { return k.Id < req.GetStartId() })
	list = s.openTo(ctx, list)
	if limit := int(req.GetLimit()); limit > 0 && limit < len(list) {
		list = list[:limit]
	}
	return &keyspacepb.GetAllKeyspacesResponse{Header: t.header(), Keyspaces: list}, nil
}

// find returns the keyspace for which match returns true. If there is none, the header has the error that
// clients expect, and what the cluster holds instead.
func (s *keyspaces) find(h *pdpb.RequestHeader, match func(*keyspacepb.KeyspaceMeta) bool) (
	*keyspacepb.LoadKeyspaceResponse, error,
) {
	t, err := s.leads(h)
	if err != nil {
		return nil, err
	}
	all, holds := t.keyspaces(), "no data yet"
	t.Read(func(m *machine.Term) {
		if data := m.DataState().Kind; data != "" {
			holds = string(data) + " data of API version 1"
		}
	})
	if i := slices.IndexFunc(all, match); i >= 0 {
		return &keyspacepb.LoadKeyspaceResponse{Header: t.header(), Keyspace: all[i]}, nil
	}
	message := "keyspace does not exist"
	if len(all) == 0 {
		message += ": this cluster has none, and holds " + holds
	}
	return &keyspacepb.LoadKeyspaceResponse{Header: t.failed(pdpb.ErrorType_ENTRY_NOT_FOUND, message)}, nil
}

// open is find for a client that may need a grant. asked is the keyspace as the request names it. A client
// without the grant learns neither whether the keyspace exists, nor its name.
func (s *keyspaces) open(ctx context.Context, h *pdpb.RequestHeader, asked string,
	match func(*keyspacepb.KeyspaceMeta) bool,
) (*keyspacepb.LoadKeyspaceResponse, error) {
	found, err := s.find(h, match)
	if err != nil {
		return found, err
	}
	if err := s.checkKeyspace(ctx, found.Keyspace, asked); err != nil {
		found.Header.Error = &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: err.Error()}
		found.Keyspace = nil
	}
	return found, nil
}

// openTo returns the keyspaces that a client may open.
func (s *keyspaces) openTo(ctx context.Context, list []*keyspacepb.KeyspaceMeta) []*keyspacepb.KeyspaceMeta {
	c := s.security.CallerOf(ctx)
	if c.Member {
		return list
	}
	t, err := s.table(ctx)
	return slices.DeleteFunc(list, func(k *keyspacepb.KeyspaceMeta) bool {
		return err != nil || t.Mode == access.Enforced && !t.Opens(c.Name, k.Name)
	})
}

// LoadKeyspace returns the keyspace with a name.
func (s *keyspaces) LoadKeyspace(ctx context.Context, req *keyspacepb.LoadKeyspaceRequest) (
	*keyspacepb.LoadKeyspaceResponse, error,
) {
	return s.open(ctx, req.GetHeader(), fmt.Sprintf("'%.100s'", req.GetName()),
		func(k *keyspacepb.KeyspaceMeta) bool { return k.Name == req.GetName() })
}

// LoadKeyspaceByID returns the keyspace with an ID.
func (s *keyspaces) LoadKeyspaceByID(ctx context.Context, req *keyspacepb.LoadKeyspaceByIDRequest) (
	*keyspacepb.LoadKeyspaceResponse, error,
) {
	return s.open(ctx, req.GetHeader(), fmt.Sprint(req.GetId()),
		func(k *keyspacepb.KeyspaceMeta) bool { return k.Id == req.GetId() })
}

// UpdateKeyspaceState enables or disables a keyspace, or begins to delete it.
func (s *keyspaces) UpdateKeyspaceState(ctx context.Context, req *keyspacepb.UpdateKeyspaceStateRequest) (
	*keyspacepb.UpdateKeyspaceStateResponse, error,
) {
	found, err := s.find(req.GetHeader(), func(k *keyspacepb.KeyspaceMeta) bool { return k.Id == req.GetId() })
	if err != nil || found.Header.GetError() != nil {
		return &keyspacepb.UpdateKeyspaceStateResponse{Header: found.GetHeader()}, err
	}
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	err = t.Change(func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.SetKeyspaceState(found.Keyspace.Name, api.KeyspaceState(req.GetState().String()), at)
	})
	if err != nil {
		h, err := t.refused(err)
		return &keyspacepb.UpdateKeyspaceStateResponse{Header: h}, err
	}
	t.log.Info("the state of a keyspace is set", zap.String("keyspace", found.Keyspace.Name),
		zap.Stringer("state", req.GetState()), zap.String("by", s.security.CallerOf(ctx).Name))
	found, err = s.find(req.GetHeader(), func(k *keyspacepb.KeyspaceMeta) bool { return k.Id == req.GetId() })
	return &keyspacepb.UpdateKeyspaceStateResponse{Header: found.GetHeader(), Keyspace: found.GetKeyspace()}, err
}

// watchEvery is the interval at which WatchKeyspaces looks for changes.
const watchEvery = time.Second

// WatchKeyspaces sends all keyspaces, and then those that change. A deleted one is sent as a tombstone.
func (s *keyspaces) WatchKeyspaces(req *keyspacepb.WatchKeyspacesRequest,
	stream keyspacepb.Keyspace_WatchKeyspacesServer,
) error {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return err
	}
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	sent := make(map[uint32]*keyspacepb.KeyspaceMeta)
	for first := true; ; first = false {
		all := t.keyspaces()
		changed := tombstones(sent, all)
		for _, k := range s.openTo(stream.Context(), all) {
			if old := sent[k.Id]; old == nil || old.String() != k.String() {
				changed, sent[k.Id] = append(changed, k), k
			}
		}
		if first || len(changed) > 0 {
			if err := stream.Send(&keyspacepb.WatchKeyspacesResponse{Header: t.header(), Keyspaces: changed}); err != nil {
				return err
			}
		}
		select {
		case <-tick.C:
		case <-stream.Context().Done():
			return stream.Context().Err()
		case <-t.leadership.Lost():
			return errNotLeader
		}
	}
}

// tombstones removes the keyspaces from sent that no longer exist, and returns their last state.
func tombstones(sent map[uint32]*keyspacepb.KeyspaceMeta, all []*keyspacepb.KeyspaceMeta) (
	gone []*keyspacepb.KeyspaceMeta,
) {
	for _, id := range slices.Sorted(maps.Keys(sent)) {
		if !slices.ContainsFunc(all, func(k *keyspacepb.KeyspaceMeta) bool { return k.Id == id }) {
			gone = append(gone, &keyspacepb.KeyspaceMeta{Id: id, Name: sent[id].Name, State: keyspacepb.KeyspaceState_TOMBSTONE})
			delete(sent, id)
		}
	}
	return gone
}
