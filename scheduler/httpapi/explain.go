package httpapi

import (
	"net/http"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// explainRoutes explain the state of the cluster, of regions and of the balance as text.
func (a *API) explainRoutes() []route {
	return []route{
		{"GET", "/health", a.onLeader(func(t *term, _ *http.Request) (any, error) { return t.Health(), nil })},
		{"GET", "/explain/region/{id}", a.onCluster(httpExplainRegion)},
		{"GET", "/explain/key", a.onCluster(httpExplainKey)},
		{"GET", "/explain/balance", a.onCluster(httpExplainBalance)},
		{"GET", "/can-stop", a.onCluster(httpCanStop)},
	}
}

func httpExplainRegion(t *term, r *http.Request) (any, error) {
	id, err := pathID(r)
	if err != nil {
		return nil, err
	}
	return t.explainRegion(func(p *cluster.Cluster) (*cluster.Region, error) {
		found := p.Region(id)
		if found != nil {
			return found, nil
		}
		last := p.Displaced(id)
		if last == nil {
			return nil, notFound("region %d is not known: no store has reported it, or it was merged long ago", id)
		}
		heir := p.RegionOf(last.Meta.StartKey)
		if heir == nil {
			return nil, notFound("region %d is gone, and no store has reported its keys since: a split or merge is being reported; ask again", id)
		}
		return nil, notFound("region %d is gone: its keys are now those of region %d, by a merge or a newer split", id,
			heir.ID())
	})
}

// httpExplainKey explains the region that holds the key ?hex=.
func httpExplainKey(t *term, r *http.Request) (any, error) {
	key, err := fromHex("hex", r.URL.Query().Get("hex"))
	if err != nil {
		return nil, err
	}
	return t.explainRegion(func(p *cluster.Cluster) (*cluster.Region, error) {
		if found := p.RegionOf(key); found != nil {
			return found, nil
		}
		return nil, notFound("no region is known to hold key %s at the moment: a split or merge is being reported; ask again",
			api.Key(key).String())
	})
}

func (t *term) explainRegion(find func(*cluster.Cluster) (*cluster.Region, error)) (any, error) {
	var res api.ExplainedRegion
	err := t.act(func(m *machine.Term, at machine.Now) error {
		region, err := find(m.Cluster)
		if err != nil {
			return err
		}
		res.Region = view.Region(region)
		res.RegionExplanation = m.Schedule.ExplainRegion(region, at.Now)
		return nil
	})
	for i := range res.Peers {
		res.Peers[i].Heard = t.wallTime(res.Peers[i].Heard)
	}
	t.datedFindings(res.Findings)
	res.Now = t.Now().Wall.UTC()
	return res, err
}

func httpExplainBalance(t *term, _ *http.Request) (any, error) {
	var res api.ExplainedBalance
	err := t.act(func(m *machine.Term, at machine.Now) error {
		res.BalanceExplanation = m.Schedule.ExplainBalance(at.Now)
		return nil
	})
	t.datedFindings(res.Findings)
	for _, f := range t.Health().Findings {
		if f.Level == api.Unavailable { // comes before any balance
			res.Findings = append(res.Findings, f)
		}
	}
	res.Now = t.Now().Wall.UTC()
	return res, err
}

// datedFindings converts times of the monotonic clock into wall times.
func (t *term) datedFindings(list []api.Finding) {
	for i := range list {
		list[i].Since, list[i].Until = t.wallTime(list[i].Since), t.wallTime(list[i].Until)
	}
}
