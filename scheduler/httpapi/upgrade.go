package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// upgradeRoutes concern clusters with builds of several releases (package feature).
func (a *API) upgradeRoutes() []route {
	return []route{
		{"GET", "/cluster", a.onCluster(a.httpTold)},
		{"GET", "/upgrade", a.onCluster(a.httpUpgrade)},
		{"POST", "/upgrade/finish", a.onCluster(a.httpFinishUpgrade)},
	}
}

// httpTold returns the information that every store receives, such as the kind of data that the cluster
// holds. A client without the right admin gets only that kind and the feature levels, which tools need.
func (a *API) httpTold(t *term, r *http.Request) (any, error) {
	var told registration.Cluster
	c := a.cfg.Security.HTTPCaller(r)
	t.Read(func(m *machine.Term) {
		told = m.ClusterLevel()
		if grants := m.Access(); !c.Member && grants.Mode == access.Enforced && !grants.IsAdmin(c.Name) {
			told = registration.Cluster{Known: told.Known, Finished: told.Finished, Data: told.Data}
		}
	})
	return told, nil
}

func (a *API) httpUpgrade(t *term, r *http.Request) (any, error) {
	now := t.Now().Now
	res := api.Upgrade{
		Level: feature.Latest, Schedulers: a.levelsOf(r.Context(), t.group),
		Stores: []api.StoreBuild{}, Waiting: []api.WaitingFeature{},
		Missing: []string{},
	}
	var stores []*cluster.Store
	err := t.act(func(m *machine.Term, _ machine.Now) error {
		res.Cluster, stores = m.ClusterLevel(), m.Cluster.Stores()
		if res.Finished < feature.Latest {
			res.Missing = append(res.Missing, m.MissingLevel(feature.Latest)...)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if res.Finished < feature.Latest {
		res.Missing = append(res.Missing, missingSchedulers(res.Schedulers)...)
	}
	for _, store := range stores {
		if store.Meta.State != metapb.StoreState_Tombstone {
			res.Stores = append(res.Stores, api.StoreBuild{
				ID: store.ID(), Address: store.Meta.Address, State: store.State(now).String(), Version: store.Meta.Version,
				Release: store.Release(), Build: store.Meta.GitHash, Level: store.Self.Level,
			})
		}
	}
	for _, f := range feature.All() {
		if !f.On(res.Cluster) {
			res.Waiting = append(res.Waiting, api.WaitingFeature{
				Name: f.Name, Level: f.Level, Closing: f.Closing, Why: whyOff(f, res.Cluster),
			})
		}
	}
	return res, nil
}

func whyOff(f feature.Feature, c registration.Cluster) string {
	if f.Level > c.Known {
		return fmt.Sprintf("not every store knows level %d", f.Level)
	}
	return "the upgrade is not finished"
}

// httpFinishUpgrade finishes the upgrade if no earlier build is left. Afterwards no earlier build can come
// back.
func (a *API) httpFinishUpgrade(t *term, r *http.Request) (any, error) {
	missing := missingSchedulers(a.levelsOf(r.Context(), t.group))
	err := t.change(http.StatusConflict,
		func(m *machine.Term, _ machine.Now) (*machine.Save, error) { return m.FinishUpgrade(missing) })
	if err != nil {
		return nil, err
	}
	return fmt.Sprintf("The upgrade to feature level %d is finished.", feature.Latest), nil
}

func missingSchedulers(list []api.SchedulerBuild) (missing []string) {
	for _, m := range list {
		switch {
		case m.Level == nil:
			missing = append(missing, fmt.Sprintf("scheduler %s does not answer", m.Name))
		case *m.Level < feature.Latest:
			missing = append(missing, fmt.Sprintf("scheduler %s knows level %d", m.Name, *m.Level))
		}
	}
	return missing
}

// levelsOf asks the members of the group for the levels of their builds. The level is nil if a member does
// not answer.
func (a *API) levelsOf(ctx context.Context, group Group) []api.SchedulerBuild {
	members, own := group.Members(), feature.Latest
	res := make([]api.SchedulerBuild, len(members))
	for i, status := range a.askOthers(ctx, group.Self(), members) {
		m := members[i]
		res[i] = api.SchedulerBuild{Name: m.Name, ClientURLs: m.ClientURLs}
		switch {
		case m.ID == group.Self().ID:
			res[i].Level, res[i].Release = &own, feature.Version
		case status != nil:
			res[i].Level, res[i].Release = &status.FeatureLevel, status.Release
		}
	}
	return res
}
