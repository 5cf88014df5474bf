package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/internal/profiling"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/meta"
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
		if !a.forward(w, r, group, leader, to) {
			a.Redirected(here).ServeHTTP(w, r)
		}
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

// leaderCheckEvery is the interval at which a follower checks whether a forwarded read has lost its leader.
const leaderCheckEvery = 100 * time.Millisecond

var errNewLeader = errors.NewNoStackError("another scheduler leads")

// forward passes a request to the leader. It returns false, and has written nothing, if it has given a read
// up because another scheduler leads. Otherwise a leader that hangs would keep the read until its client
// leaves. A change is never given up, because it may be the cause of the new leader.
func (a *API) forward(w http.ResponseWriter, r *http.Request, group Group, leader meta.MemberInfo, to *url.URL) bool {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	answering := func() {}
	if r.Method == http.MethodGet && r.ContentLength == 0 {
		answering = whenReplaced(group, leader, func() { cancel(errNewLeader) })
		defer answering()
	}
	done := true
	proxy := &httputil.ReverseProxy{
		Transport: a.redirects,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(to)
			r.SetXForwarded()
			r.Out.Header.Set(redirectorHeader, a.cfg.Name)
			a.cfg.Security.NameCaller(r.In, r.Out)
		},
		ModifyResponse: func(*http.Response) error {
			answering()
			return ctx.Err()
		},
		ErrorLog: zap.NewStdLog(a.cfg.Logger),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if done = context.Cause(ctx) != errNewLeader; done {
				writeJSON(w, http.StatusServiceUnavailable, fmt.Sprintf("the leader %s does not answer: %v", leader.Name, err))
			}
		},
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
	return done
}

// whenReplaced calls f if the group gets another leader. It does not call f after stop has returned.
func whenReplaced(group Group, leader meta.MemberInfo, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		for wait.Sleep(ctx, leaderCheckEvery) {
			if now, ok := group.Leader(); ok && now.ID != leader.ID {
				f()
				return
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}
