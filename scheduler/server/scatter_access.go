package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// checkScatter returns an error unless the caller may scatter these regions. Whoever may split a region may
// scatter the parts: TiKV's client does both in one call, and repeats a refused scatter for 40 seconds.
func (s *Server) checkScatter(ctx context.Context, t *term, ids []uint64) error {
	c := s.security.CallerOf(ctx)
	if !s.security.Enabled() || c.Member {
		return nil
	}
	var told registration.Cluster
	var regions []*metapb.Region
	t.Read(func(m *machine.Term) {
		told = m.ClusterLevel()
		for _, id := range ids {
			if r := m.Cluster.Region(id); r != nil {
				regions = append(regions, r.Meta)
			}
		}
	})
	rules := told.AccessRules()
	if rules == nil {
		return nil
	}
	for _, r := range regions {
		if err := s.judge(ctx, *told.Access, mayScatter(rules.Of(c.Name), told.Data, r)); err != nil {
			return status.Error(codes.PermissionDenied, err.Error())
		}
	}
	return nil
}

// mayScatter returns an error unless the caller may write all keys of a region, or may have split it off at
// its end. With a grant for a prefix, the first part of a split begins before the prefix.
func mayScatter(rights *access.Rights, data registration.Data, r *metapb.Region) error {
	start, end := r.StartKey, r.EndKey
	if data.HasTransactions() {
		start, end = userKey(start), userKey(end)
	}
	mode, prefixed := keyspace.ModeOf(start)
	prefixed = prefixed && data == registration.KeyspaceData
	use := access.Use{Write: true, Raw: data == registration.RawData || prefixed && mode == keyspace.Raw, V2: prefixed}
	if len(end) > 0 && !keyspace.IsBoundary(r.EndKey) && rights.CheckKey(use, end) == nil {
		return nil
	}
	return rights.CheckRange(use, start, end)
}

// userKey returns the key at a boundary in memcomparable form, or the boundary if it is not a whole key.
func userKey(boundary []byte) []byte {
	if key, _, err := memcomparable.Decode(nil, boundary); err == nil {
		return key
	}
	return boundary
}
