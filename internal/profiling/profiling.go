// Package profiling serves Go's profiles over HTTP on stores and schedulers, under /debug/pprof/ as `go tool
// pprof` expects. Profiles cost time and show memory contents, so an administrator must turn them on. While
// they are off, the answer names the configuration key that turns them on. The stacks of all goroutines are
// always available, because they are cheap, and show where a process hangs.
package profiling

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/pprof"
	"regexp"
	runtimepprof "runtime/pprof"
)

// Path is the prefix of all URLs that the handler answers.
const Path = "/debug/pprof/"

// Handler serves the profiles. If enabled is false, it only answers that the configuration key `key` turns
// them on.
func Handler(enabled bool, key string) http.Handler {
	mux := http.NewServeMux()
	if !enabled {
		mux.HandleFunc(Path, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, fmt.Sprintf("profiling is off; it takes %s = true in the configuration", key), http.StatusNotFound)
		})
		return mux
	}
	mux.HandleFunc("GET "+Path, pprof.Index) // also heap, goroutine and all other named profiles
	mux.HandleFunc("GET "+Path+"cmdline", pprof.Cmdline)
	mux.HandleFunc("GET "+Path+"profile", pprof.Profile)
	mux.HandleFunc("GET "+Path+"symbol", pprof.Symbol)
	mux.HandleFunc("POST "+Path+"symbol", pprof.Symbol) // pprof sends a POST
	mux.HandleFunc("GET "+Path+"trace", pprof.Trace)
	return mux
}

// arguments matches the arguments of a call in a stack, whose words could be parts of users' keys.
var arguments = regexp.MustCompile(`(?m)\([^()\n]+\)$`)

// Stacks writes the stacks of all goroutines as text, without the arguments of calls.
func Stacks(w http.ResponseWriter, _ *http.Request) {
	var text bytes.Buffer
	if err := runtimepprof.Lookup("goroutine").WriteTo(&text, 2); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(arguments.ReplaceAll(text.Bytes(), []byte("(…)"))) // the client may have disconnected
}
