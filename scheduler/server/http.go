package server

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/internal/profiling"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/httpapi"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/metrics"
)

// member gives the HTTP API access to this scheduler.
type member struct{ *Server }

// Leader implements httpapi.Scheduler.
func (m member) Leader() httpapi.Leader {
	if t := m.term.Load(); t != nil {
		return t
	}
	return nil
}

// Group implements httpapi.Scheduler.
func (m member) Group() httpapi.Group {
	if node := m.node.Load(); node != nil {
		return node
	}
	return nil
}

// measured gives the metrics access to this scheduler.
type measured struct{ *Server }

// Leader implements metrics.Scheduler.
func (m measured) Leader() metrics.Leader {
	if t := m.term.Load(); t != nil {
		return t
	}
	return nil
}

// Group implements metrics.Scheduler.
func (m measured) Group() metrics.Group {
	if node := m.node.Load(); node != nil {
		return node
	}
	return nil
}

// TimestampsAhead implements metrics.Leader.
func (t *term) TimestampsAhead() time.Duration {
	t.timestamps.desk.mu.RLock()
	defer t.timestamps.desk.mu.RUnlock()
	return t.timestamps.machine.Ahead(t.clocks.Wall())
}

// newAPI creates the HTTP API.
func (s *Server) newAPI() *httpapi.API {
	c := s.cfg
	return httpapi.New(httpapi.Config{
		Encryption: s.describeEncryption, ExportHistory: s.exportHistory, Sought: s.sought,
		Contention: s.history.Contention,
		Name:       c.Name, Version: cmp.Or(c.Version, feature.Version), GitHash: c.GitHash, BuildTime: c.BuildTime,
		Started:  c.Clocks.Wall(),
		LogLevel: c.LogLevel, EnablePprof: c.EnablePprof, RecentLog: c.RecentLog, Security: s.security, Logger: s.log,
		Refusals: func() []access.Refusal { return s.refusals.Recent(time.Now()) },
		Trail:    s.trail, Safeguards: s.safeguards, Confirmed: s.revoked.confirmed, Members: s.askedMembers,
		Items: map[string]any{
			"name": c.Name, "data-dir": c.DataDir,
			"lease":             int(math.Ceil(c.LeaderLease.Seconds())), // PD's tools expect a whole number
			"tso-save-interval": c.TSOSaveInterval.String(),
			"client-urls":       strings.Join(c.ClientURLs, ","), "advertise-client-urls": strings.Join(c.AdvertiseClientURLs, ","),
			"peer-urls": strings.Join(c.PeerURLs, ","), "advertise-peer-urls": strings.Join(c.AdvertisePeerURLs, ","),
			"initial-cluster": c.InitialCluster, "join": c.Join,
		},
	}, member{s})
}

// handlers returns the HTTP handlers by pattern; etcd serves all other paths.
func (s *Server) handlers() map[string]http.Handler {
	board := s.api.Redirected(dashboard.New(s.view))
	routes := s.api.Redirected(s.trail.Handler(httpapi.Classes(), s.api.Handler()))
	return map[string]http.Handler{
		"/pd/":               routes,
		api.OwnPrefix + "/":  routes,
		dashboard.Path:       board,
		dashboard.Path + "/": board,
		"/health":            http.HandlerFunc(s.api.Health),
		"/metrics":           s.metrics.Handler(s.cfg.Registry),
		profiling.Path:       profiling.Handler(s.cfg.EnablePprof, "enable-pprof"),
	}
}

// Read implements view.Leader.
func (t *term) Read(f func(*machine.Term)) {
	t.sequencer.mu.RLock()
	defer t.sequencer.mu.RUnlock()
	f(t.machine)
}

// Now implements view.Leader.
func (t *term) Now() machine.Now { return t.now() }

// Act implements httpapi.Leader.
func (t *term) Act(f func(*machine.Term, machine.Now) error) error {
	unsaved := false
	_, err := t.sequencer.propose(func(at machine.Now) (*machine.Save, error) {
		err := f(t.machine, at)
		unsaved = t.machine.HasPendingRegions()
		return nil, err
	})
	if unsaved {
		t.regions.wakeUp()
	}
	return err
}

// Change implements httpapi.Leader.
func (t *term) Change(f func(*machine.Term, machine.Now) (*machine.Save, error)) error {
	defer t.publishStandby()
	return t.sequencer.change(func(at machine.Now) (*machine.Save, error) { return f(t.machine, at) })
}

// BootstrapTime implements httpapi.Leader.
func (t *term) BootstrapTime(ctx context.Context) (at time.Time, err error) {
	value, err := t.store.Load(ctx, machine.BootstrapTimeKey)
	if len(value) == 8 {
		at = time.Unix(0, int64(binary.BigEndian.Uint64(value))).UTC()
	}
	return at, err
}

// Recovery implements httpapi.Leader.
func (t *term) Recovery() httpapi.Recovery { return &t.recovery }
