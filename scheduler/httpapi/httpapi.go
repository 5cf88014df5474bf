// Package httpapi (internal) serves the scheduler's HTTP API: PD's API below /pd/api/v1, Shoal's own requests
// below /shoal/api/v1, and /health. Package api declares its JSON.
//
// The API is a table of routes; each group of requests has its own file. A handler reads the leader's state
// and returns an answer or an error. The answer is either a value, which is written as JSON indented by two
// spaces, or a reply that writes itself, as the long lists of regions do. The answer is encoded after the
// state was read, so that no listing delays a heartbeat. A member that does not lead forwards requests to the
// leader (redirect.go).
package httpapi

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/internal/profiling"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// Scheduler is the member that serves the API.
type Scheduler interface {
	// Leader returns nil unless this member leads.
	Leader() Leader
	// Group returns nil until the member has started.
	Group() Group
}

// Leader is access to the leader's state. Its errors wrap machine.ErrNotLeader if the leadership is lost.
type Leader interface {
	view.Leader
	Changer
	// BootstrapTime returns the zero time if the cluster is not bootstrapped.
	BootstrapTime(ctx context.Context) (time.Time, error)
	Recovery() Recovery
	// RaiseTimestamps makes all later timestamps exceed this one.
	RaiseTimestamps(above uint64) error
}

// Changer changes the leader's state.
type Changer interface {
	// Act makes a change that is not durable.
	Act(f func(*machine.Term, machine.Now) error) error
	// Change makes a change, and returns when it is durable.
	Change(f func(*machine.Term, machine.Now) (*machine.Save, error)) error
	// Scatter spreads regions over the stores, and returns those that could not be moved.
	Scatter(regions []uint64, group string) []api.Unmoved
	// Split splits regions at keys. It returns the regions that begin with these keys, and their number. An
	// error means that no region may begin at one of the keys.
	Split(ctx context.Context, keys [][]byte, retries uint64) (regions []uint64, done int, err error)
}

// Recovery recovers from stores that are permanently lost.
type Recovery interface {
	Begin(lost []uint64, limit time.Duration) error
	Abort() error
	Show() []api.RecoveryStage
}

// Group is the scheduler group.
type Group interface {
	ClusterID() uint64
	Self() meta.MemberInfo
	Members() []meta.MemberInfo
	Leader() (meta.MemberInfo, bool)
	EtcdLeader() (meta.MemberInfo, bool)
	MoveLead(ctx context.Context, to uint64) error
	Remove(ctx context.Context, id uint64) error
	// SetPeerURLs registers other URLs at which the others connect to a member.
	SetPeerURLs(ctx context.Context, id uint64, urls []string) error
	Etcd
}

// Etcd is the member's etcd.
type Etcd interface {
	Space() meta.Space
	// Defragment releases unused space.
	Defragment(ctx context.Context) error
}

// Config describes the member.
type Config struct {
	Name string
	// Version, GitHash and BuildTime describe the build.
	Version, GitHash, BuildTime string
	Started                     time.Time
	// Items is the start configuration by name, as GET /config returns it.
	Items map[string]any
	// LogLevel is nil if the log level cannot be changed.
	LogLevel *log.Level
	// RecentLog contains the end of the log; nil if it is not shown.
	RecentLog   *log.Recent
	EnablePprof bool
	// Refusals returns the recent requests to this member that no grant allows.
	Refusals func() []access.Refusal
	// Trail is the member's audit trail.
	Trail *audit.Trail
	// Safeguards describes the member's protection, and Confirmed returns the fingerprint of the grants that it
	// follows. Both may be nil.
	Safeguards func() *registration.Safeguards
	Confirmed  func() string
	// Members returns what the schedulers have reported to this leader a moment ago.
	Members func() []api.MemberHealth
	// Sought reports whether a store has just asked this member for the leader. It may be nil.
	Sought func() bool
	// ExportHistory writes what this member has of the dashboard's history.
	ExportHistory func(io.Writer) error
	// Contention is history.History.Contention.
	Contention func(now time.Time, n int) api.Contention
	// Security protects the requests to other members.
	Security rpc.Security
	// Encryption describes this member's encryption at rest. It may be nil.
	Encryption func() *registration.Encryption
	Logger     *zap.Logger
}

// API serves the requests.
type API struct {
	cfg       Config
	scheduler Scheduler
	redirects *http.Transport
	// gateways has what the running gateways would be refused without the right admin. It is filled also before
	// the audit, which may be too short to see their next request.
	gateways access.Refusals
}

// New returns the API of a scheduler.
func New(cfg Config, s Scheduler) *API {
	return &API{cfg: cfg, scheduler: s, redirects: cfg.Security.Transport()}
}

// Close closes idle connections to the leader.
func (a *API) Close() { a.redirects.CloseIdleConnections() }

// route is one request in the form of http.ServeMux, without the prefix: "GET /stores".
type route struct {
	method, path string
	serve        http.HandlerFunc
}

// Mux returns the handler of all requests below api.Prefix and api.OwnPrefix.
func (a *API) Mux() *audit.Mux {
	mux := new(audit.Mux)
	for prefix, routes := range a.routes() { // order-free: routes of different paths
		for _, r := range routes {
			mux.HandleFunc(r.method+" "+prefix+r.path, r.serve)
		}
	}
	mux.Handle(api.Prefix+profiling.Path, http.StripPrefix(api.Prefix,
		profiling.Handler(a.cfg.EnablePprof, "enable-pprof")))
	return mux
}

// routes returns all routes by their prefix.
func (a *API) routes() map[string][]route {
	return map[string][]route{
		api.Prefix: slices.Concat(
			a.ownRoutes(), a.memberRoutes(), a.adminRoutes(), a.recoveryRoutes(), a.clusterRoutes(), a.storeRoutes(),
			a.regionRoutes(), a.regionCheckRoutes(), a.configRoutes(), a.balancerRoutes(), a.operatorRoutes(),
			a.ruleRoutes(), a.bundleRoutes(), a.labelRoutes(), a.hotRoutes(), a.checkerRoutes(),
		),
		api.KeyspacePrefix: a.keyspaceRoutes(),
		api.OwnPrefix: slices.Concat(a.explainRoutes(), a.upgradeRoutes(), a.collectRoutes(), a.dataRoutes(),
			a.accessRoutes(), a.securityRoutes(), a.tokenRoutes(), a.backupRoutes(), a.fenceRoutes(),
			a.debugRoutes(), a.spaceRoutes(), a.addressRoutes(), a.historyRoutes(), a.leaseRoutes(),
			a.consumerRoutes()),
	}
}

// ownRoutes are the requests that every member answers itself.
func (a *API) ownRoutes() []route {
	return []route{
		{"GET", "/ping", func(http.ResponseWriter, *http.Request) {}},
		{"GET", "/version", func(w http.ResponseWriter, _ *http.Request) {
			writeJSON(w, http.StatusOK, map[string]string{"version": api.PDVersion})
		}},
		{"GET", "/status", func(w http.ResponseWriter, r *http.Request) {
			var own api.MemberHealth
			if a.cfg.Security.HTTPCaller(r).Member {
				a.ownHealth(&own)
			}
			writeJSON(w, http.StatusOK, api.Status{
				Version: api.PDVersion, Release: a.cfg.Version, GitHash: a.cfg.GitHash, BuildTS: a.cfg.BuildTime,
				StartTimestamp: a.cfg.Started.Unix(), FeatureLevel: feature.Latest,
				Space: spaceOf(a.scheduler.Group()), CertificateEnds: a.cfg.Security.Expiry().Announced(time.Now()),
				Safeguards: own.Safeguards, Grants: own.Grants,
				Encryption: a.encryption(), Sought: a.cfg.Sought != nil && a.cfg.Sought(),
			})
		}},
	}
}

// onMember serves information that every member has.
func (a *API) onMember(h func(Group, http.ResponseWriter)) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		group := a.scheduler.Group()
		if group == nil {
			writeJSON(w, http.StatusServiceUnavailable, "server not started")
			return
		}
		h(group, w)
	}
}

// term is the leader that answers a request.
type term struct {
	Leader
	view.View
	group Group
}

// handler answers a request from a term.
type handler func(t *term, r *http.Request) (any, error)

// onLeader serves information that only the leader has.
func (a *API) onLeader(h handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		leader := a.scheduler.Leader()
		if leader == nil {
			writeJSON(w, http.StatusServiceUnavailable, errtext.NotLeader)
			return
		}
		answer, err := h(&term{leader, view.View{Leader: leader}, a.scheduler.Group()}, r)
		if err != nil {
			writeError(w, err)
			return
		}
		if self, ok := answer.(reply); ok {
			self.write(w)
			return
		}
		writeJSON(w, http.StatusOK, answer)
	}
}

// onCluster serves information that exists only after the cluster is bootstrapped.
func (a *API) onCluster(h handler) http.HandlerFunc {
	return a.onLeader(func(t *term, r *http.Request) (any, error) {
		if !t.Bootstrapped() {
			return nil, &apiError{
				http.StatusInternalServerError,
				"[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped, please start TiKV first",
			}
		}
		return h(t, r)
	})
}

// Health reports whether the group has a majority.
func (a *API) Health(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if group := a.scheduler.Group(); group != nil {
		if _, ok := group.EtcdLeader(); ok {
			_, _ = io.WriteString(w, `{"health":"true"}`)
			return
		}
	}
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = io.WriteString(w, `{"health":"false"}`)
}

func (a *API) encryption() *registration.Encryption {
	if a.cfg.Encryption == nil {
		return nil
	}
	return a.cfg.Encryption()
}
