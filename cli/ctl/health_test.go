package ctl

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// If no scheduler leads, `ctl health` still prints a headline, and ends with an error.
func TestHealthWithoutALeader(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, `"no leader"`)
	}))
	pd := strings.TrimPrefix(s.URL, "http://")
	out, err := run(t, "--pd", pd, "health")
	require.EqualError(t, err, "no scheduler leads")
	require.Contains(t, out, "No scheduler leads.\nNext: `shoal ctl --pd "+pd+" member`\n")
	s.Close()
	out, err = run(t, "--pd", pd, "health", "-o", "json")
	require.EqualError(t, err, "no scheduler answers at http://"+pd)
	var h api.Health
	require.NoError(t, json.NewDecoder(strings.NewReader(out)).Decode(&h))
	require.Equal(t, api.Unavailable, h.Level)
}

// A new leader of the schedulers does not know at once whether the regions are available. The command
// succeeds only after it does.
func TestHealthAfterAFailover(t *testing.T) {
	unknown := api.Health{Level: api.Waits, Headline: "2 of 3 stores have yet to report", Regions: 4, Unconfirmed: 3}
	answering := func(answers ...api.Health) (pd string) { // the last answer repeats
		var asked atomic.Int64
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(answers[min(int(asked.Add(1)), len(answers))-1])
		}))
		t.Cleanup(s.Close)
		return strings.TrimPrefix(s.URL, "http://")
	}

	out, err := run(t, "--pd", answering(unknown, api.Health{Level: api.Well, Headline: "4 regions available"}), "health")
	require.NoError(t, err)
	require.Equal(t, "waiting: 2 of 3 stores have yet to report\n4 regions available.\nNo action is needed.\n", out)

	lost := api.Health{Level: api.Unavailable, Headline: "1 of 4 regions unavailable", Unconfirmed: 3}
	_, err = run(t, "--pd", answering(unknown, lost, unknown), "health")
	require.EqualError(t, err, lost.Headline)

	out, err = run(t, "--pd", answering(unknown), "health", "--timeout", "1s", "-o", "json")
	require.EqualError(t, err, "the availability of 3 of 4 regions is not known yet: "+unknown.Headline)
	var h api.Health
	require.NoError(t, json.NewDecoder(strings.NewReader(out)).Decode(&h))
	require.Equal(t, unknown, h)
}
