package ctl

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// A command that waits for an operator names the operator's step after a timeout. The scheduler has answered,
// so the error does not mention servers that do not answer.
func TestAnOperatorTakesLonger(t *testing.T) {
	var added atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost:
			added.Store(true)
			_, _ = io.WriteString(w, `"The operator is created."`)
		case !added.Load():
			w.WriteHeader(http.StatusNotFound)
		default:
			_, _ = io.WriteString(w, `{"region_id":7,"kind":"admin","status":"STARTED","steps":["a","b"],"current_step":1}`)
		}
	}))
	t.Cleanup(s.Close)
	said := timesOut(t, "", "--pd "+s.URL+" operator add transfer-leader 7 2 --wait",
		"region 7: it was begun, and goes on; ", "it is at step 2 of 2: the command stopped waiting (--timeout)")
	require.NotContains(t, said, "no answer")
}

// The end of an operator is reported also if the scheduler has begun another one on the region since.
func TestTheOwnOperatorIsReported(t *testing.T) {
	const own = `{"region_id":7,"kind":"admin","brief":"mine","status":"SUCCESS",` +
		`"create_at":"2030-01-01T00:00:05Z","finish_at":"2030-01-01T00:00:06Z"}`
	added := false
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost:
			body, err := io.ReadAll(r.Body)
			if err == nil && strings.Contains(string(body), `"to_store_id":1`) {
				w.WriteHeader(http.StatusInternalServerError)
				_, _ = io.WriteString(w, `"no operator step is built"`)
				return
			}
			added = true
			_, _ = io.WriteString(w, `"The operator is created."`)
		case !added:
			w.WriteHeader(http.StatusNotFound)
		case strings.HasSuffix(r.URL.Path, "/records"):
			_, _ = io.WriteString(w, `[{"region_id":7,"kind":"leader"},{"region_id":8,"kind":"admin"},`+own+`]`)
		default:
			_, _ = io.WriteString(w,
				`{"region_id":7,"kind":"leader","brief":"another","status":"STARTED","create_at":"2030-01-01T00:00:07Z"}`)
		}
	}))
	t.Cleanup(s.Close)
	out, err := run(t, "--pd", s.URL, "operator", "add", "transfer-leader", "7", "1")
	require.NoError(t, err, "the peer leads already")
	require.Contains(t, out, "region 7 is in this state already")
	out, err = run(t, "--pd", s.URL, "operator", "add", "transfer-leader", "7", "2", "--wait")
	require.NoError(t, err)
	require.Contains(t, out, "region 7: mine: done in 1s")
}
