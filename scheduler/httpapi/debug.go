package httpapi

import (
	"net/http"

	"github.com/shoal-kv/shoal/internal/profiling"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// debugPath is the prefix of the paths of debugRoutes.
const debugPath = api.OwnPrefix + "/debug/"

// debugRoutes describe this process, for bug reports. They concern the process and not the cluster: a
// follower does not forward them.
func (a *API) debugRoutes() []route {
	routes := []route{
		{"GET", "/debug/config", func(w http.ResponseWriter, _ *http.Request) {
			writeJSON(w, http.StatusOK, a.cfg.Items)
		}},
		{"GET", "/debug/stacks", profiling.Stacks},
	}
	if a.cfg.RecentLog != nil {
		routes = append(routes, route{"GET", "/debug/log", a.cfg.RecentLog.ServeHTTP})
	}
	return routes
}
