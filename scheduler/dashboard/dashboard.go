// Package dashboard (internal) is the scheduler's web page at /dashboard. It shows charts of the last 24
// hours, the stores, the key space coloured by traffic, clients, operators and events.
//
// Its first line is the headline of the cluster's health, with the next command to type.
//
// The page is one HTML document that contains its style, scripts and chart library (folder page). It loads
// nothing from other sites. While it is visible, it requests JSON below /dashboard/api every few seconds:
//
//	overview      the cluster, its members and stores, operators in flight and the latest that ended
//	strip         a range of the key space in at most ?buckets= pieces, and the regions with the most traffic
//	              in it (strip.go)
//	region/{id}   all about one region
//	locate        the same for the region of a ?key= as people write it (keys.go)
//	events        recent events
//	history       the charts of a time range (charts.go), which recorder.go and package history record
//	tables        schedulers, keyspaces, the busiest clients and prefixes, and contended keys
//
// Keys are in hexadecimal digits. Each answer also lists them as `shoal ctl` prints them (keys.go).
//
// The data comes from a Source, which is the leading scheduler's view; every member serves the page itself.
// The handler reads the regions one page at a time, and aggregates them without holding the lock that guards
// them. It computes one strip at a time and caches it. So heartbeats never wait for the dashboard, however
// many users and regions there are.
package dashboard

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// Path is the path of the page, API that of its data.
const (
	Path = "/dashboard"
	API  = Path + "/api/"
)

const (
	defaultEvents  = 100
	shownHistory   = 50
	defaultBuckets = 256
	maxBuckets     = 1000
)

// Source is the leading scheduler's view.
type Source interface {
	// Health returns the state of the cluster as of a moment ago.
	Health() api.Health
	// Overview includes at most this number of ended operators.
	Overview(ended int) Overview
	Now() machine.Now
	Tables() Tables
	History() *history.History
	// Regions returns the first regions that overlap [start, end), in key order. It returns one page of them,
	// and none at the end.
	Regions(start, end []byte) []*cluster.Region
	// Region returns false if the id is unknown.
	Region(id uint64) (Region, bool)
	// Events returns at most limit events, the latest first; all if limit is 0. They are from the leader's
	// current term, which began at began.
	Events(limit int) (began time.Time, list []machine.Event)
}

// Overview is the cluster at one moment.
type Overview struct {
	// Now is from the monotonic clock, like the times of stores and operators. Wall is the same moment on the
	// wall clock.
	Now, Wall time.Time
	ClusterID uint64
	// Leader is the name of the leading member.
	Leader  string
	Members []Member
	// Version is the cluster's version; empty while it has no store.
	Version string
	// Data is the kind of data that the cluster holds; empty until the first write.
	Data registration.Data
	// KeyspaceNames has the names by ID.
	KeyspaceNames map[uint32]string
	// Regions is the number of known regions; Heard is the number that have reported to this leader.
	Regions, Heard int
	// Halted is true if an administrator has stopped scheduling.
	Halted         bool
	Stores         []Store
	Running, Ended []operator.Record
}

// Member is one scheduler of the group.
type Member struct {
	Name string   `json:"name"`
	URLs []string `json:"urls"`
}

// Store is a store with its form in all answers.
type Store struct {
	*cluster.Store
	Form api.Store
}

// Region is a region with its operator, or the reason why it has none. Operator is nil if there was none, and
// Reason is nil if the region is healthy.
type Region struct {
	*cluster.Region
	Operator  *operator.Record
	Reason    *schedule.Reason
	Now, Wall time.Time
}

// Handler serves the page and its data. source returns nil on a member that does not lead.
type Handler struct {
	mux    *audit.Mux
	source func() Source
	strips strips
}

// New returns the handler of Path and everything below it.
func New(source func() Source) *Handler {
	h := &Handler{mux: new(audit.Mux), source: source}
	h.mux.HandleFunc("GET "+Path, servePage)
	h.mux.HandleFunc("GET "+Path+"/{$}", servePage)
	h.serve("overview", func(s Source, _ *http.Request) (any, error) {
		return overviewOf(s), nil
	})
	h.serve("strip", h.strip)
	h.serve("region/{id}", region)
	h.serve("locate", locate)
	h.serve("events", listEvents)
	h.serve("history", charts)
	h.serve("tables", tables)
	return h
}

// Patterns returns those of all routes.
func (h *Handler) Patterns() []string { return h.mux.Patterns }

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.mux.ServeHTTP(w, r) }

// refusal is an error with its HTTP status code.
type refusal struct {
	code int
	text string
}

func (e *refusal) Error() string { return e.text }

func (h *Handler) serve(path string, answer func(Source, *http.Request) (any, error)) {
	h.mux.HandleFunc("GET "+API+path, func(w http.ResponseWriter, r *http.Request) {
		var v any
		var err error = &refusal{http.StatusServiceUnavailable, errtext.NotLeader}
		if source := h.source(); source != nil {
			v, err = answer(source, r)
		}
		code := http.StatusOK
		if refused, ok := err.(*refusal); ok {
			v, code = refused.text, refused.code
		}
		w.Header().Set("Content-Type", "application/json; charset=utf-8")
		w.Header().Set("Cache-Control", "no-store")
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(v)
	})
}

// number parses an optional number of the query, which must be between least and most.
func number(r *http.Request, name string, absent, least, most int) (int, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return absent, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < least || n > most {
		return 0, &refusal{http.StatusBadRequest, fmt.Sprintf("%s %q must be a number from %d to %d", name, text, least,
			most)}
	}
	return n, nil
}

// key parses a key in hexadecimal digits; empty means the beginning or the end of the key space.
func key(r *http.Request, name string) ([]byte, error) {
	text := r.URL.Query().Get(name)
	k, err := hex.DecodeString(text)
	if err != nil {
		return nil, &refusal{http.StatusBadRequest, fmt.Sprintf("%s %q must be hexadecimal digits", name, text)}
	}
	return k, nil
}

func region(s Source, r *http.Request) (any, error) {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if err != nil {
		return nil, &refusal{http.StatusBadRequest, fmt.Sprintf("region %q must be a number", r.PathValue("id"))}
	}
	found, ok := s.Region(id)
	if !ok {
		return nil, &refusal{
			http.StatusNotFound,
			fmt.Sprintf("region %d is not known: it was merged into another, or never was", id),
		}
	}
	return regionOf(s, found), nil
}

func listEvents(s Source, r *http.Request) (any, error) {
	limit, err := number(r, "limit", defaultEvents, 1, 1000)
	if err != nil {
		return nil, err
	}
	return eventsOf(s, limit), nil
}
