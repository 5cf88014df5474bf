package view

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// CanStop reports whether all regions keep a majority that has caught up without the stopping stores.
// unreachable are stores that have not answered the caller: the scheduler misses a store only after seconds.
func (v View) CanStop(stopping, unreachable []uint64) api.CanStop {
	c := stopCheck{v.Requirements(), stopping, unreachable}
	res, causes := api.CanStop{Missing: []string{}}, make(map[string]regionCounts)
	var end []byte
	holes, seen := false, false
	v.Regions(nil, nil, func(r *cluster.Region) {
		holes = holes || bytes.Compare(end, r.Meta.StartKey) < 0
		end, seen = r.Meta.EndKey, true
		found := c.causes(r)
		res.Regions += min(1, len(found))
		for _, cause := range found {
			regions := causes[cause]
			regions.add(r)
			causes[cause] = regions
		}
	})
	for _, cause := range slices.Sorted(maps.Keys(causes)) {
		regions := causes[cause]
		res.Missing = append(res.Missing,
			fmt.Sprintf("%s (%s, such as region %d)", cause, count(regions.n, "region"), regions.first))
	}
	if holes || !seen || len(end) > 0 {
		res.Missing = append(res.Missing, "no region is known for some keys")
	}
	res.CanStop = len(res.Missing) == 0
	return res
}

type stopCheck struct {
	*Requirements
	stopping, unreachable []uint64
}

// causes returns the reasons why a region would have no majority, or none if it keeps one.
func (c stopCheck) causes(r *cluster.Region) (list []string) {
	if r.Leader == nil {
		return []string{"no leader has reported to the scheduler"}
	}
	lacking, voters := r.LostQuorum(func(store uint64) bool {
		return !slices.Contains(c.stopping, store) && c.fault(r, r.OnStore(store)) == ""
	})
	for _, store := range lacking {
		if !slices.Contains(c.stopping, store) {
			list = append(list, fmt.Sprintf("store %d %s", store, c.fault(r, r.OnStore(store))))
		}
	}
	if stopped := len(lacking) - len(list); stopped > cluster.Spare(voters) {
		return []string{fmt.Sprintf("%d of %s would stop", stopped, count(voters, "voter"))}
	}
	return list
}

// fault returns the reason why a region cannot rely on a replica, with its store as the subject, or "".
func (c stopCheck) fault(r *cluster.Region, p *metapb.Peer) string {
	switch s := c.store(p.StoreId); {
	case s != nil && s.Replaced():
		return "was replaced, and its replicas are not rebuilt yet"
	case !c.alive(p.StoreId) || s.Heard.IsZero():
		return "does not report"
	case slices.Contains(c.unreachable, p.StoreId):
		return "does not answer"
	case s.Stats.IsStopping:
		return "is stopping"
	case s.Full():
		return "is full"
	case r.DownSeconds(p.Id) > 0:
		return "does not answer the region's leader"
	case s.Self.CatchingUp || r.IsPending(p.Id):
		return "has not caught up"
	}
	return ""
}
