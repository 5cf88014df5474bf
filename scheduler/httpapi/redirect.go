package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/internal/profiling"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
)

// redirectorHeader names the member that forwarded a request. The receiver serves the request or rejects it.
const redirectorHeader = "PD-Redirector"

// localPaths are the paths that every member serves itself.
var localPaths = map[string]bool{
	api.Prefix + "/ping": true, api.Prefix + "/version": true, api.Prefix + "/status": true,
	api.Prefix + "/members": true, api.Prefix + "/leader": true, api.Prefix + "/health": true,
	api.OwnPrefix + defragPath: true, api.OwnPrefix + audit.Path: true, api.OwnPrefix + historyPath: true,
	logPath: true, dashboard.Path: true, dashboard.Path + "/": true,
}

func isLocal(path string) bool {
	return localPaths[path] || strings.HasPrefix(path, api.Prefix+profiling.Path) ||
		strings.HasPrefix(path, debugPath)
}

// Redirected forwards a follower's HTTP requests to the leader, so that tools can use any member.
func (a *API) Redirected(here http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		group := a.scheduler.Group()
		if group != nil && group.ClusterID() != 0 {
			own := a.introduce(w.Header(), group)
			if wanted := r.Header.Get(api.ClusterHeader); wanted != "" && wanted != own {
				writeJSON(w, http.StatusMisdirectedRequest, "this scheduler belongs to cluster "+own)
				return
			}
		}
		if isLocal(r.URL.Path) || group == nil || a.scheduler.Leader() != nil {
			here.ServeHTTP(w, r)
			return
		}
		leader, ok := group.Leader()
		switch by := r.Header.Get(redirectorHeader); {
		case by != "":
			writeJSON(w, http.StatusServiceUnavailable, fmt.Sprintf(errtext.NotLeader+", although %s thinks so", by))
			return
		case !ok || len(leader.ClientURLs) == 0 || leader.ID == group.Self().ID:
			writeJSON(w, http.StatusServiceUnavailable, errtext.NoLeader)
			return
		}
		to, err := url.Parse(a.cfg.Security.URL(leader.ClientURLs[0]))
		if err != nil {
			writeJSON(w, http.StatusServiceUnavailable, fmt.Sprintf("the leader's URL: %v", err))
			return
		}
		a.redirect(leader.Name, to).ServeHTTP(w, r)
	})
}

// introduce adds the cluster's ID to an answer and returns it. The leader also lists the schedulers.
func (a *API) introduce(h http.Header, group Group) (cluster string) {
	cluster = strconv.FormatUint(group.ClusterID(), 10)
	h.Set(api.ClusterHeader, cluster)
	if a.scheduler.Leader() != nil {
		for _, m := range group.Members() {
			h[api.SchedulersHeader] = append(h[api.SchedulersHeader], m.ClientURLs...)
		}
	}
	return cluster
}

func (a *API) redirect(leader string, to *url.URL) http.Handler {
	return &httputil.ReverseProxy{
		Transport: a.redirects,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(to)
			r.SetXForwarded()
			r.Out.Header.Set(redirectorHeader, a.cfg.Name)
			a.cfg.Security.NameCaller(r.In, r.Out)
		},
		ErrorLog: zap.NewStdLog(a.cfg.Logger),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			writeJSON(w, http.StatusServiceUnavailable, fmt.Sprintf("the leader %s does not answer: %v", leader, err))
		},
	}
}
