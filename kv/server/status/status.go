// Package status (internal) is a store's HTTP server for administrators, dashboards and TiKV's tools. It
// shows whether the store is running, its configuration, its metrics, and the state of a region. Clients do
// not use it for data.
//
// Requests can change some settings and the log level, and start a comparison of a region's replicas, the
// rebuild of one of them, a merge or a compaction. Every answer comes from a function or registry in Options,
// which is called for each request. A path whose source is nil does not exist. The package depends on
// net/http and the prometheus client.
package status

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/internal/profiling"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/proto/recovery"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
	"github.com/shoal-kv/shoal/rpc"
)

// Options are the sources of the answers.
type Options struct {
	// Config returns the configuration in effect. Its JSON must contain "storage": {"api-version": …}, which
	// clients read.
	Config func() any
	// Change changes keys of the configuration, all or none; nil resets a key to the value in the configuration
	// file. An error means that the request is invalid, unless it is a *FailedError.
	Change func(values map[string]*string) error
	// Metrics is the store's metrics registry.
	Metrics prometheus.Gatherer
	// Region returns the state of a region as a value for JSON, or false if the store does not have the region.
	Region func(id uint64) (any, bool)
	// Compare starts a comparison of a region's replicas, and returns when it has started. This store must lead
	// the region.
	Compare func(ctx context.Context, regionID uint64) error
	// Rebuild starts to replace this store's data of a region with the leader's data.
	Rebuild func(ctx context.Context, regionID uint64) error
	// Compact frees the space of deleted data, and returns when that is done.
	Compact func(ctx context.Context) (Compacted, error)
	// Differences returns the replicas on this store that differed from others, and what has become of them.
	Differences func() []consistency.Difference
	// Usage returns what the store's clients have used.
	Usage func() usage.Report
	// Merge starts to merge a region that this store leads into a neighbouring region.
	Merge func(source, target uint64) error
	// Recovery changes the membership of regions that have lost their majority.
	Recovery Recovery
	// Record returns the data from which a scheduler group that has lost its own data is recreated.
	Record func() registration.Record
	// Ready reports whether the store serves. nil means always.
	Ready func() bool
	// LogLevel is the level that /log-level shows and changes.
	LogLevel *log.Level
	// Recent has the last lines of the log.
	Recent *log.Recent
	// Trail records the changes, and is served at /audit. Guard refuses what a sender may not request.
	Trail *audit.Trail
	Guard func(audit.Classes, http.Handler) http.Handler
	// Profiling enables /debug/pprof/.
	Profiling bool
	// Hosts are the names by which browsers may reach the server (rpc.Hosts).
	Hosts []string
	// Logger logs the errors of connections. nil logs nothing.
	Logger *zap.Logger
}

// Recovery lists a store's replicas, and executes an administrator's orders. See package recovery.
type Recovery interface {
	Replicas() []recovery.Replica
	// Recover returns an outcome for each order.
	Recover(ctx context.Context, orders []recovery.Order) []recovery.Outcome
}

// NewServer returns an HTTP server for Handler(o). The caller serves it and shuts it down.
func NewServer(o Options) *http.Server {
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	h := o.Trail.Handler(Classes(), Handler(o))
	if o.Guard != nil {
		h = o.Guard(Classes(), h)
	}
	h = rpc.NoGateway("the status port of a store", h)
	s := rpc.HTTPServer(h, rpc.Hosts{Names: o.Hosts, Setting: "security.allowed-hosts"})
	s.ErrorLog = zap.NewStdLog(o.Logger.Named("status"))
	return s
}

// Handler serves /status, /ready, /config, /metrics, /region/{id} and its actions, /differences, /usage,
// /compact, /recover, /log-level, /audit, /debug/log, /debug/stacks and, if enabled, /debug/pprof/.
func Handler(o Options) *audit.Mux {
	mux := new(audit.Mux)
	mux.HandleFunc("GET /status", func(http.ResponseWriter, *http.Request) {}) // 200, no body
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) {
		if o.Ready != nil && !o.Ready() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	if o.Config != nil {
		mux.HandleFunc("GET /config", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, o.Config()) })
	}
	if o.Change != nil {
		mux.HandleFunc("POST /config", func(w http.ResponseWriter, r *http.Request) { changeConfig(w, r, o.Change) })
	}
	if o.Metrics != nil {
		mux.Handle("GET /metrics", audit.Metrics(o.Metrics))
	}
	if o.Region != nil {
		mux.HandleFunc("GET /region/{id}",
			func(w http.ResponseWriter, r *http.Request) { writeRegion(w, r.PathValue("id"), o.Region) })
	}
	if o.Compare != nil {
		mux.HandleFunc("POST /region/{id}/consistency-check", func(w http.ResponseWriter, r *http.Request) {
			act(w, r, func(id uint64) error { return o.Compare(r.Context(), id) })
		})
	}
	if o.Rebuild != nil {
		mux.HandleFunc("POST /region/{id}/rebuild", func(w http.ResponseWriter, r *http.Request) {
			act(w, r, func(id uint64) error { return o.Rebuild(r.Context(), id) })
		})
	}
	if o.Compact != nil {
		mux.HandleFunc("POST /compact", func(w http.ResponseWriter, r *http.Request) { compact(w, r, o.Compact) })
	}
	if o.Differences != nil {
		mux.HandleFunc("GET "+consistency.DifferencesPath,
			func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, o.Differences()) })
	}
	if o.Usage != nil {
		mux.HandleFunc("GET "+usage.Path, func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, o.Usage()) })
	}
	if o.Merge != nil {
		mux.HandleFunc("POST /region/{id}/merge", func(w http.ResponseWriter, r *http.Request) { mergeRegion(w, r, o.Merge) })
	}
	if o.Recovery != nil {
		mux.HandleFunc("GET /recover", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, o.Recovery.Replicas()) })
		mux.HandleFunc("POST /recover", func(w http.ResponseWriter, r *http.Request) { force(w, r, o.Recovery) })
	}
	if o.Record != nil {
		mux.HandleFunc("GET "+registration.RecordPath,
			func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, o.Record()) })
	}
	if o.LogLevel != nil {
		mux.HandleFunc("GET /log-level",
			func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, logLevel{Level: o.LogLevel.Name()}) })
		mux.HandleFunc("PUT /log-level", func(w http.ResponseWriter, r *http.Request) { changeLogLevel(w, r, o.LogLevel) })
	}
	if o.Recent != nil {
		mux.Handle("GET /debug/log", o.Recent)
	}
	if o.Trail != nil {
		mux.Handle("GET "+audit.Path, o.Trail)
	}
	mux.HandleFunc("GET /debug/stacks", profiling.Stacks)
	mux.Handle(profiling.Path, profiling.Handler(o.Profiling, "server.enable-pprof"))
	return mux
}

// longestOrders limits the body of a recovery request, in bytes. It is enough for some hundred thousand
// regions.
const longestOrders = 64 << 20

// force sends a recovery's orders to the store, and answers with the outcome of each.
func force(w http.ResponseWriter, r *http.Request, to Recovery) {
	var orders []recovery.Order
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, longestOrders)).Decode(&orders); err != nil {
		http.Error(w, fmt.Sprintf("the body must be a list of orders: %v", err), http.StatusBadRequest)
		return
	}
	audit.Decoded(r, orders)
	writeJSON(w, to.Recover(r.Context(), orders))
}

// logLevel is the body of /log-level.
type logLevel struct {
	Level string `json:"log-level"`
}

// longestLevel limits a body that contains one word.
const longestLevel = 1 << 10

// changeLogLevel answers 200 without a body when the level is changed.
func changeLogLevel(w http.ResponseWriter, r *http.Request, level *log.Level) {
	var wanted logLevel
	body := json.NewDecoder(http.MaxBytesReader(w, r.Body, longestLevel))
	body.DisallowUnknownFields()
	if err := body.Decode(&wanted); err != nil {
		http.Error(w, fmt.Sprintf(`the body must be {"log-level":"info"}: %v`, err), http.StatusBadRequest)
		return
	}
	if err := level.Set(wanted.Level); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	}
}

// act performs an action on a region. It answers 200 after the action, and 409 with the reason if the action
// is rejected.
func act(w http.ResponseWriter, r *http.Request, do func(id uint64) error) {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if err != nil {
		http.Error(w, fmt.Sprintf("%q is not a region id", r.PathValue("id")), http.StatusBadRequest)
		return
	}
	if err := do(id); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
	}
}

func writeRegion(w http.ResponseWriter, text string, lookup func(uint64) (any, bool)) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		http.Error(w, fmt.Sprintf("%q is not a region id", text), http.StatusBadRequest)
		return
	}
	found, ok := lookup(id)
	if !ok {
		http.Error(w, fmt.Sprintf("region(%d) not found", id), http.StatusNotFound)
		return
	}
	writeJSON(w, found)
}

// writeJSON encodes the value before it answers, so that an encoding error gives a proper error response.
func writeJSON(w http.ResponseWriter, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		http.Error(w, fmt.Sprintf("cannot encode the answer: %v", err), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body) // the client may have disconnected
}
