package spoolcmd

import (
	"encoding/json"
	stderrors "errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/spool"
)

// handler serves the rows, the status and the metrics of a spool.
func handler(s *spool.Spool, registry *prometheus.Registry) http.Handler {
	mux := http.NewServeMux()
	var inProgress atomic.Int64
	limited := func(serve func(*spool.Spool, http.ResponseWriter, *body)) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			b := &body{request: r, inProgress: &inProgress}
			defer b.release()
			serve(s, w, b)
		}
	}
	mux.Handle("POST /write", limited(write))
	mux.Handle("POST /replay", limited(replay))
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) { answerJSON(w, http.StatusOK, s.Status()) })
	mux.HandleFunc("POST /purge", func(w http.ResponseWriter, r *http.Request) {
		if err := s.Purge(); err != nil {
			refuse(w, r, http.StatusInsufficientStorage, err)
			return
		}
		answerJSON(w, http.StatusOK, s.Status())
	})
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	return mux
}

func answerJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v) // the client may have gone
}

// result is the answer to a write.
type result struct {
	// Status is committed or kept; empty after an error.
	Status string `json:"status,omitempty"`
	Rows   int    `json:"rows,omitempty"`
	Error  string `json:"error,omitempty"`
}

// answer sends JSON to clients that accept it, and otherwise a line of text.
func answer(w http.ResponseWriter, r *http.Request, code int, v result, text string) {
	if strings.Contains(r.Header.Get("Accept"), "json") {
		answerJSON(w, code, v)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	_, _ = fmt.Fprintln(w, text) // the client may have gone
}

func refuse(w http.ResponseWriter, r *http.Request, code int, err error) {
	answer(w, r, code, result{Error: err.Error()}, err.Error())
}

func write(s *spool.Spool, w http.ResponseWriter, b *body) {
	r := b.request
	level, opts, err := parameters(r)
	if err != nil {
		refuse(w, r, http.StatusBadRequest, err)
		return
	}
	rows, refused := b.readRows(opts)
	if refused != nil {
		refuse(w, r, refused.code, refused)
		return
	}
	kept, err := s.Write(r.Context(), level, rows)
	if err != nil {
		code, advice := explain(err)
		refuse(w, r, code, errors.Errorf("%v. %s", err, advice))
		return
	}
	if kept {
		answer(w, r, http.StatusAccepted, result{Status: "kept", Rows: len(rows)},
			"kept "+countRows(len(rows))+" on this machine, until the cluster takes rows again")
		return
	}
	answer(w, r, http.StatusOK, result{Status: "committed", Rows: len(rows)}, "committed "+countRows(len(rows)))
}

func countRows[N int | uint64](n N) string {
	if n == 1 {
		return "1 row"
	}
	return fmt.Sprintf("%d rows", n)
}

func replay(s *spool.Spool, w http.ResponseWriter, b *body) {
	losers, refused := b.readLosers(s)
	if refused != nil {
		refuse(w, b.request, refused.code, refused)
		return
	}
	for i := range losers {
		losers[i].Force = b.request.URL.Query().Get("force") == "true"
	}
	switch done, err := s.Replay(b.request.Context(), losers); {
	case err == nil:
		answerJSON(w, http.StatusOK, done)
	case stderrors.Is(err, spool.ErrWaiting):
		refuse(w, b.request, http.StatusConflict, errors.Errorf("%v. `shoal spool status --wait` ends when none does", err))
	case stderrors.Is(err, spool.ErrDenied):
		refuse(w, b.request, http.StatusForbidden, err)
	default:
		refuse(w, b.request, http.StatusServiceUnavailable, err)
	}
}

// explain returns the status of an error, and what the client can do.
func explain(err error) (code int, advice string) {
	switch cause := errors.Cause(err); {
	case cause == spool.ErrRow:
		return http.StatusBadRequest, "Nothing was written"
	case cause == spool.ErrDenied:
		return http.StatusForbidden, "Nothing was written or kept"
	case cause == spool.ErrFull:
		return http.StatusInsufficientStorage,
			"Nothing was kept. `shoal spool status` shows why rows wait, and --max-size sets the limit"
	case stderrors.Is(err, syscall.ENOSPC), stderrors.Is(err, syscall.EDQUOT):
		return http.StatusInsufficientStorage, "Free some space on the disk of the spool, and send the rows again"
	case cause == spool.ErrUndetermined:
		return http.StatusGatewayTimeout, "Send the rows again, unless others may have changed the keys since"
	case cause == spool.ErrReplicas:
		return http.StatusGatewayTimeout, "There is nothing to repeat; `shoal ctl health` shows whether a store is down"
	case cause == spool.ErrNoReplicas:
		return http.StatusNotImplemented, "Nothing was written; use ?consistency=quorum"
	}
	return http.StatusServiceUnavailable,
		"Nothing was written. Send the rows again later, or with ?consistency=any, which keeps them on this machine"
}

// parameters are those of POST /write. Except for consistency, they are flags of `shoal ctl kv import`.
func parameters(r *http.Request) (level spool.Level, opts rowfile.Options, err error) {
	level = spool.Quorum
	opts = rowfile.Options{Format: rowfile.NDJSON, Plain: form.Text, Limit: largestBody}
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind == "text/csv" {
		opts.Format = rowfile.CSV
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return level, opts, err
	}
	known := map[string]func(string) error{
		"consistency": func(v string) error {
			level = spool.Level(v)
			if !slices.Contains(spool.Levels, v) {
				return errors.New("it must be any, quorum or all")
			}
			return nil
		},
		"format": opts.Format.Set, "encoding": opts.Plain.Set, "delimiter": opts.Delimiter.Set, "charset": opts.Charset.Set,
		"key-column":   func(v string) error { opts.KeyColumn = v; return nil },
		"value-column": func(v string) error { opts.ValueColumns = strings.Split(v, ","); return nil },
	}
	names := make([]string, 0, len(known))
	for name := range known {
		names = append(names, name)
	}
	slices.Sort(names)
	for name, values := range query {
		set := known[name]
		if set == nil {
			err := errors.Errorf("there is no parameter %q; there are %s", name, strings.Join(names, ", "))
			if meant := config.Nearest(name, names); meant != "" {
				err = errors.Errorf("there is no parameter %q; did you mean %q?", name, meant)
			}
			return level, opts, err
		}
		if err := set(values[len(values)-1]); err != nil {
			return level, opts, errors.Annotatef(err, "%s is %q", name, values[len(values)-1])
		}
	}
	return level, opts, nil
}
