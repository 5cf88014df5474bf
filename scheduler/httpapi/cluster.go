package httpapi

import (
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// clusterRoutes concern the whole cluster.
func (a *API) clusterRoutes() []route {
	return []route{
		{"GET", "/cluster", a.onLeader(httpCluster)},
		{"GET", "/cluster/status", a.onLeader(httpClusterStatus)},
		{"GET", "/replication_mode/status", a.onLeader(httpReplicationStatus)},
		{"GET", "/min-resolved-ts", a.onCluster(httpMinResolved)},
		{"GET", "/min-resolved-ts/{id}", a.onCluster(httpMinResolvedOf)},
		{"GET", "/gc/safepoint", a.onLeader(httpSafePoints)},
		{"DELETE", "/gc/safepoint/{service}", a.onLeader(httpDropBarrier)},
	}
}

func httpCluster(t *term, _ *http.Request) (any, error) {
	return api.Cluster{ID: t.group.ClusterID(), MaxPeerCount: t.Config().MaxReplicas}, nil
}

func httpClusterStatus(t *term, r *http.Request) (any, error) {
	res := api.ClusterStatus{IsInitialized: t.Bootstrapped()}
	at, err := t.BootstrapTime(r.Context())
	if err != nil {
		return nil, err
	}
	if !at.IsZero() {
		res.RaftBootstrapTime = &at
	}
	return res, nil
}

// httpReplicationStatus returns majority, which is the only mode: all replicas are equal.
func httpReplicationStatus(*term, *http.Request) (any, error) {
	return map[string]string{"mode": "majority"}, nil
}

// httpMinResolved returns the timestamp below which no store's data changes any more; the maximum while no
// store has reported one. With ?scope=cluster it also returns each store's timestamp, and with a list of ids
// those of these stores alone.
func httpMinResolved(t *term, r *http.Request) (any, error) {
	res := t.minResolved()
	switch scope := r.URL.Query().Get("scope"); scope {
	case "":
		res.Stores = nil
	case "cluster":
	default:
		return resolvedOf(res, scope)
	}
	return res, nil
}

// resolvedOf selects stores, which are separated by commas. For a store that has reported nothing, it returns
// the maximum.
func resolvedOf(all api.MinResolved, ids string) (any, error) {
	res := api.MinResolved{IsRealTime: true, Min: math.MaxUint64, Interval: all.Interval, Stores: make(map[uint64]uint64)}
	for word := range strings.SplitSeq(ids, ",") {
		id, err := strconv.ParseUint(word, 10, 64)
		if err != nil {
			return nil, badRequest("scope %q must be cluster, or the ids of stores with commas between them", ids)
		}
		at, ok := all.Stores[id]
		if !ok {
			at, res.IsRealTime = math.MaxUint64, false
		}
		res.Stores[id], res.Min = at, min(res.Min, at)
	}
	return res, nil
}

func httpMinResolvedOf(t *term, r *http.Request) (any, error) {
	id, err := pathID(r)
	if err != nil {
		return nil, err
	}
	all := t.minResolved()
	at, ok := all.Stores[id]
	if !ok {
		return nil, notFound("store %d has reported no resolved timestamp", id)
	}
	return api.MinResolved{IsRealTime: true, Min: at, Interval: all.Interval}, nil
}

// minResolved returns the stores' resolved timestamps. As in PD, the least one omits stores that lead no
// region: the last report of a dead store would hold it back.
func (t *term) minResolved() api.MinResolved {
	now := t.Now().Now
	res := api.MinResolved{IsRealTime: true, Min: math.MaxUint64, Interval: "0s", Stores: make(map[uint64]uint64)}
	t.Read(func(m *machine.Term) {
		for _, s := range m.Cluster.Stores() {
			at, ok := m.Resolved(s.ID())
			switch up := s.State(now) == cluster.Up; {
			case !ok:
				res.IsRealTime = res.IsRealTime && !up
			case m.Cluster.Tally(s.ID()).Leaders > 0:
				res.Stores[s.ID()], res.Min = at, min(res.Min, at)
			case s.Silent(now):
				res.Stores[s.ID()] = math.MaxUint64
			default:
				res.Stores[s.ID()] = at
			}
		}
	})
	return res
}

func httpSafePoints(t *term, _ *http.Request) (any, error) {
	var res api.SafePoints
	at := t.Now()
	t.Read(func(m *machine.Term) {
		res = api.SafePoints{Barriers: m.ServiceBarriers(at), Least: m.LeastBarrier(at).SafePoint, GC: m.SafePoint()}
		res.Txn, res.Heard = m.TxnSafePoint(), m.HeardPoint()
	})
	return res, nil
}

// httpDropBarrier removes the barrier of a service.
func httpDropBarrier(t *term, r *http.Request) (any, error) {
	service := r.PathValue("service")
	if service == api.GCWorker {
		return nil, badRequest("the barrier of %s cannot be removed", service)
	}
	err := t.change(http.StatusInternalServerError, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.SetServiceBarrier(service, 0, 0, at), nil
	})
	return "Delete service GC safepoint successfully.", err
}
