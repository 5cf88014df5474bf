package audit

import (
	"net/http"
	"slices"
	"strings"
)

// Class determines who may use an HTTP route while grants are enforced, and whether its requests are
// recorded.
type Class string

// The classes. Members of the cluster and administrators may use all routes.
const (
	// Open needs no grant.
	Open Class = "open"
	// Monitor needs the right monitor. Users' keys are removed from the answer (hide.go). A route that looks up
	// a key in its path must not have this class: repeated requests would find the boundaries of regions.
	Monitor Class = "monitor"
	// Team is Monitor, and also serves a caller with a grant in the keyspace {name} of the path.
	Team Class = "team"
	// Admin needs the right admin, and changes nothing.
	Admin Class = "admin"
	// Change needs the right admin. Each request is recorded with its body and its outcome.
	Change Class = "change"
	// Routine needs the right admin. Programs repeat its requests, so a caller gets one record a minute.
	Routine Class = "routine"
	// TeamRoutine is Routine, and also serves a caller with a grant in the keyspace {name} of the path, or
	// without a name for the keys of API version 1.
	TeamRoutine Class = "team-routine"
	// WriterRoutine is TeamRoutine for a caller with the right write. WriterChange serves the same callers, and
	// is recorded like Change.
	WriterRoutine Class = "writer-routine"
	WriterChange  Class = "writer-change"
)

// recorded lists the classes whose requests get records.
var recorded = []Class{Change, Routine, TeamRoutine, WriterRoutine, WriterChange}

// ChangeOf is Change for a route whose record also has the old and the applied values. They differ in the
// answer of a GET request to a path, in which wildcards such as {id} are those of the route.
func ChangeOf(path string) Class { return Change + Class(" "+path) }

// split returns the class without its path, and the path.
func (c Class) split() (_ Class, state string) {
	class, state, _ := strings.Cut(string(c), " ")
	return Class(class), state
}

// Classes has the class of each route of a port, by its pattern in the form of http.ServeMux.
type Classes map[string]Class

// Add adds tables whose paths are below a prefix.
func (cs Classes) Add(prefix string, tables ...Classes) {
	for _, table := range tables {
		for pattern, class := range table { // order-free: fills a map
			cs[strings.Replace(pattern, " ", " "+prefix, 1)] = class
		}
	}
}

// unknownRoute is the action of a request for which there is no route.
const unknownRoute = "a request without a route"

// dispatch returns a handler that calls serve with each request's pattern and class. A route that the table
// lacks is for administrators, and is recorded unless it is a GET.
func (cs Classes) dispatch(serve func(w http.ResponseWriter, r *http.Request, pattern string, c Class)) http.Handler {
	mux := http.NewServeMux()
	for pattern, class := range cs { // order-free: fills a table
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { serve(w, r, pattern, class) })
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			serve(w, r, unknownRoute, Admin)
		} else {
			serve(w, r, unknownRoute, Routine)
		}
	})
	return mux
}

// Faults compares the table with the patterns of all routes, for a test. It describes each route without a
// class, each class without a route, and each route that may change something without a record.
func (cs Classes) Faults(patterns []string) (faults []string) {
	for _, pattern := range patterns {
		if cs[pattern] == "" {
			faults = append(faults, pattern+" has no class")
		}
	}
	for pattern, c := range cs { // order-free: sorted below
		class, _ := c.split()
		method, _, hasMethod := strings.Cut(pattern, " ")
		switch {
		case !slices.Contains(patterns, pattern):
			faults = append(faults, pattern+" has a class, but is no route")
		case hasMethod && method != http.MethodGet && !slices.Contains(recorded, class):
			faults = append(faults, pattern+" needs the class Change or Routine")
		}
	}
	slices.Sort(faults)
	return faults
}

// Mux is an http.ServeMux that lists its patterns, so that a test can find a route without a class.
type Mux struct {
	http.ServeMux
	Patterns []string
}

// Handle registers a route.
func (m *Mux) Handle(pattern string, h http.Handler) {
	m.Patterns = append(m.Patterns, pattern)
	m.ServeMux.Handle(pattern, h)
}

// HandleFunc registers a route.
func (m *Mux) HandleFunc(pattern string, h http.HandlerFunc) { m.Handle(pattern, h) }
