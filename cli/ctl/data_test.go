package ctl

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestForgetWaits checks that the command waits for the end of the change, and fails if nothing has changed.
func TestForgetWaits(t *testing.T) {
	const noLeader = `"no leader"`
	var answers []string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		begins := len(answers) == 3
		if begins != (r.Method == http.MethodPost) {
			t.Errorf("%s %s with %d answers left", r.Method, r.URL, len(answers))
		}
		if answers[0] == noLeader {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = io.WriteString(w, answers[0])
		answers = answers[1:]
	}))
	defer s.Close()
	const changing = `{"kind":"raw","changing":true,"waits_for":"store 1"}`
	answers = []string{changing, changing, `{"kind":"","changing":false}`}
	out, err := run(t, "--pd", s.URL, "data", "forget")
	require.NoError(t, err)
	require.Equal(t, "store 1\nthe cluster holds nothing; the first write decides between raw keys, transactions, and keyspaces for both\n", out)
	answers = []string{changing, changing, `{"kind":"raw","changing":false,"failed":"store 1 still has data"}`}
	_, err = run(t, "--pd", s.URL, "data", "forget")
	require.EqualError(t, err, "the cluster still holds raw data: store 1 still has data")

	const becoming = `{"kind":"transactional","becomes":"keyspaces","waits_for":"store 2"}`
	answers = []string{becoming, becoming, `{"kind":"keyspaces"}`}
	out, err = run(t, "--pd", s.URL, "data", "keyspaces")
	require.NoError(t, err)
	require.Equal(t, "store 2\nthe cluster has keyspaces, which hold raw keys and transactions\n", out)

	answers = []string{becoming, noLeader, `{"kind":"keyspaces"}`}
	out, err = run(t, "--pd", s.URL, "data", "keyspaces")
	require.NoError(t, err, "the next leader continues the change")
	require.Equal(t, "store 2\nthe cluster has keyspaces, which hold raw keys and transactions\n", out)
}
