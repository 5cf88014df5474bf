package audit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/shoal-kv/shoal/internal/files"
)

// longestBody limits the part of a request that is read for its record, and longestState the answer in which
// the old value is looked for.
const longestBody, longestState = 1 << 20, 4 << 20

// Handler records the changes that h makes. It belongs behind the Guard, and behind whatever forwards
// requests, so that only the process that makes a change records it.
func (t *Trail) Handler(classes Classes, h http.Handler) http.Handler {
	if t == nil {
		return h
	}
	return classes.dispatch(func(w http.ResponseWriter, r *http.Request, pattern string, c Class) {
		var err error
		switch class, state := c.split(); class {
		case Change, WriterChange:
			err = t.change(w, r, pattern, state, h)
		case Routine, TeamRoutine, WriterRoutine:
			err = t.routine(t.o.Security.HTTPOrigin(r), pattern, func(record *Record) { record.Object = t.objectOf(r.URL) })
			if err == nil {
				h.ServeHTTP(w, r)
			}
		default:
			h.ServeHTTP(w, r)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInsufficientStorage)
		}
	})
}

// change serves a request between the two lines of its record, unless it returns an error.
func (t *Trail) change(w http.ResponseWriter, r *http.Request, pattern, state string, h http.Handler) error {
	record := recordOf(t.o.Security.HTTPOrigin(r), pattern)
	body := peekBody(r)
	record.Object, record.New = t.objectOf(r.URL), t.show(body)
	if body == unshownBody || len(record.New) > maxCompound {
		r = r.WithContext(context.WithValue(r.Context(), decodedKey{}, func(v any) { record.New = t.show(v) }))
	}
	if err := t.begin(&record); err != nil {
		return err
	}
	state = wildcard.ReplaceAllStringFunc(state, func(name string) string {
		return r.PathValue(strings.Trim(name, "{}"))
	})
	before := stateAt(h, r, state)
	answer := &observed{ResponseWriter: w, limit: 4 * maxField}
	h.ServeHTTP(answer, r)
	outcome, reason := answer.outcome()
	if outcome != Rejected && before != nil {
		after := stateAt(h, r, state)
		old, _ := replaced(before, after)
		applied, _ := replaced(after, before)
		record.Old, record.Applied = t.show(old), t.show(applied)
	}
	t.end(&record, outcome, reason)
	return nil
}

// unshownBody stands in a record for a body that peekBody cannot decode.
const unshownBody = "(too long, or no JSON)"

// decodedKey is the key of a func(any) in the context of a request whose body does not fit into its record.
type decodedKey struct{}

// Decoded reports what a handler has decoded from a request's body. If the body is too long, its record shows
// this value instead, so that fields which the handler ignores cannot displace the others.
func Decoded(r *http.Request, v any) {
	if show, ok := r.Context().Value(decodedKey{}).(func(any)); ok {
		show(v)
	}
}

var wildcard = regexp.MustCompile(`\{\w+\}`)

// objectOf returns the path and the query of a request.
func (t *Trail) objectOf(u *url.URL) string {
	object, separator, query := shortened(string(t.o.Redaction.Line([]byte(u.Path)))), "?", u.Query()
	for _, name := range slices.Sorted(maps.Keys(query)) {
		value := shortened(query.Get(name))
		if isSecret(name) {
			value = "?"
		} else if isKey(name) {
			value = redactedKey(t.o.Redaction, value)
		}
		object, separator = object+separator+shortened(name)+"="+value, "&"
		if len(object) > maxCompound {
			break
		}
	}
	return object
}

// show returns a value as a record shows it; "" for nil.
func (t *Trail) show(v any) string {
	if v == nil {
		return ""
	}
	encoded, err := json.Marshal(v)
	if err != nil {
		return ""
	}
	return redacted(t.o.Redaction, encoded)
}

// decoded returns the first JSON value of a reader.
func decoded(from io.Reader) (v any, err error) {
	d := json.NewDecoder(from)
	d.UseNumber()
	err = d.Decode(&v)
	return v, err
}

// peekBody returns a request's JSON, and leaves the body for its handler. Other bodies are not shown, because
// their secrets could not be found.
func peekBody(r *http.Request) any {
	var seen bytes.Buffer
	v, err := decoded(files.Text(io.TeeReader(io.LimitReader(r.Body, longestBody), &seen)))
	if err != nil && seen.Len() > 0 {
		v = unshownBody
	}
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&seen, r.Body), r.Body}
	return v
}

// stateAt returns the answer to a GET request of the same caller, or nil.
func stateAt(h http.Handler, r *http.Request, path string) any {
	if path == "" {
		return nil
	}
	get := r.Clone(r.Context())
	get.Method, get.URL, get.Body, get.ContentLength = http.MethodGet, &url.URL{Path: path}, http.NoBody, 0
	answer := &observed{ResponseWriter: discarding{}, limit: longestState}
	h.ServeHTTP(answer, get)
	v, err := decoded(&answer.begin)
	if outcome, _ := answer.outcome(); err != nil || outcome != Applied {
		return nil
	}
	return v
}

// observed keeps the status and the beginning of an answer.
type observed struct {
	http.ResponseWriter
	limit int
	code  int
	begin bytes.Buffer
}

// WriteHeader implements http.ResponseWriter.
func (o *observed) WriteHeader(code int) {
	o.code = cmp.Or(o.code, code)
	o.ResponseWriter.WriteHeader(code)
}

// Write implements http.ResponseWriter.
func (o *observed) Write(b []byte) (int, error) {
	o.begin.Write(b[:min(len(b), o.limit-o.begin.Len())])
	return o.ResponseWriter.Write(b)
}

// Unwrap gives an http.ResponseController the connection.
func (o *observed) Unwrap() http.ResponseWriter { return o.ResponseWriter }

// outcome returns the error's text only for a failure. The answer to a change may have a secret.
func (o *observed) outcome() (_ Outcome, reason string) {
	if o.code < http.StatusMultipleChoices {
		return Applied, ""
	}
	reason = errorText(strings.TrimSpace(o.begin.String()))
	if o.code < http.StatusInternalServerError {
		return Rejected, reason
	}
	return Failed, reason
}

// errorText decodes an answer that is a string of JSON, also if it is cut off: a Redaction would not find the
// keys in the encoded string. It returns other answers as they are.
func errorText(answer string) string {
	const longestEscape = len(`\u003c`)
	var text string
	for end := len(answer); end >= max(0, len(answer)-longestEscape); end-- {
		if json.Unmarshal([]byte(answer[:end]+`"`), &text) == nil {
			return text
		}
	}
	return answer
}

// discarding is the ResponseWriter of a request without a client. It is the header of the answer.
type discarding http.Header

func (d discarding) Header() http.Header       { return http.Header(d) }
func (discarding) Write(b []byte) (int, error) { return len(b), nil }
func (discarding) WriteHeader(int)             {}
