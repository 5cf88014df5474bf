package ctl

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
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
