package httpapi

import (
	"encoding/hex"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// longestBody limits the body of a request.
const longestBody = 4 << 20

// reply is an answer that writes itself.
type reply interface{ write(w http.ResponseWriter) }

// apiError is an error with the status code on which tools depend.
type apiError struct {
	code int
	text string
}

func (e *apiError) Error() string { return e.text }

func badRequest(format string, args ...any) error {
	return &apiError{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

func notFound(format string, args ...any) error {
	return &apiError{http.StatusNotFound, fmt.Sprintf(format, args...)}
}

// refused sets the status code of an error about an invalid request. An error that means a lost leadership
// keeps its own code.
func refused(code int, err error) error {
	var known *apiError
	if err == nil || stderrors.As(err, &known) || stderrors.Is(err, machine.ErrNotLeader) {
		return err
	}
	return &apiError{code, err.Error()}
}

// writeError answers in PD's form: a JSON string with its status code.
func writeError(w http.ResponseWriter, err error) {
	var known *apiError
	switch {
	case stderrors.As(err, &known):
		writeJSON(w, known.code, known.text)
	case stderrors.Is(err, machine.ErrNotLeader):
		writeJSON(w, http.StatusServiceUnavailable, err.Error())
	default:
		writeJSON(w, http.StatusInternalServerError, err.Error())
	}
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json; charset=UTF-8")
	w.WriteHeader(code)
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	_ = enc.Encode(v) // the client may have disconnected
}

// compact is a reply without indentation.
type compact struct{ v any }

func (c compact) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json; charset=UTF-8")
	_ = json.NewEncoder(w).Encode(c.v)
}

// readJSON decodes a request's body.
func readJSON(r *http.Request, v any) error {
	err := json.NewDecoder(files.Text(http.MaxBytesReader(nil, r.Body, longestBody))).Decode(v)
	var large *http.MaxBytesError
	if stderrors.As(err, &large) {
		return &apiError{http.StatusRequestEntityTooLarge, fmt.Sprintf("the body must not be larger than %d bytes",
			large.Limit)}
	}
	if err != nil {
		return badRequest("the body is not the JSON that this request takes: %v", err)
	}
	audit.Decoded(r, v)
	return nil
}

// withBody passes the request's body to a handler.
func withBody[T any](h func(t *term, r *http.Request, body T) (any, error)) handler {
	return func(t *term, r *http.Request) (any, error) {
		var body T
		if err := readJSON(r, &body); err != nil {
			return nil, err
		}
		return h(t, r, body)
	}
}

// withRegion passes the region of {id} to a handler.
func withRegion(h func(t *term, region *cluster.Region) (any, error)) handler {
	return func(t *term, r *http.Request) (any, error) {
		id, err := pathID(r)
		if err != nil {
			return nil, err
		}
		region := view.Cluster(t, func(c *cluster.Cluster) *cluster.Region { return c.Region(id) })
		if region == nil {
			return nil, regionNotFound(fmt.Sprintf("region %d", id))
		}
		return h(t, region)
	}
}

// pathID parses {id}.
func pathID(r *http.Request) (uint64, error) { return pathNumber(r, "id") }

func pathNumber(r *http.Request, name string) (uint64, error) {
	id, err := strconv.ParseUint(r.PathValue(name), 10, 64)
	if err != nil {
		return 0, badRequest("%s %q must be a number", name, r.PathValue(name))
	}
	return id, nil
}

// queryNumber parses an optional number of the query.
func queryNumber(r *http.Request, name string, absent int) (int, error) {
	s := r.URL.Query().Get(name)
	if s == "" {
		return absent, nil
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		return 0, badRequest("%s %q must be a number", name, s)
	}
	return n, nil
}

// fromHex parses a key; empty means the beginning or the end of the key space.
func fromHex(name, digits string) ([]byte, error) {
	if digits == "" {
		return nil, nil
	}
	key, err := hex.DecodeString(digits)
	if err != nil {
		return nil, badRequest("%s %q must be hexadecimal digits: %v", name, digits, err)
	}
	return key, nil
}

// change makes a durable change, and returns when it is durable. code is the status of a rejected change.
func (t *term) change(code int, f func(*machine.Term, machine.Now) (*machine.Save, error)) error {
	return refused(code, t.Change(func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		save, err := f(m, at)
		if save != nil && len(save.Ops) > meta.MaxWrite {
			return nil, badRequest("%d changes in one request; at most %d", len(save.Ops), meta.MaxWrite)
		}
		return save, err
	}))
}

// act makes a change that is not durable, for instance a change of operators.
func (t *term) act(f func(*machine.Term, machine.Now) error) error {
	return refused(http.StatusInternalServerError, t.Act(f))
}
