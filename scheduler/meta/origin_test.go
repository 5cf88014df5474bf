package meta_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

// A page of another site can neither send a request nor ask for permission to do so. Programs and the
// scheduler's own pages can make changes.
func TestPagesOfOtherSitesChangeNothing(t *testing.T) {
	cfg := config(t, &clock{})
	cfg.Handlers = map[string]http.Handler{"/x/": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "done"+r.Header.Get("Origin"))
	})}
	n := start(t, cfg)
	defer n.Close()
	own := n.Self().ClientURLs[0]
	for _, tc := range []struct {
		method, origin string
		want           int
	}{
		{"POST", "", 200},
		{"POST", own, 200},
		{"GET", "http://elsewhere.example", 403},
		{"POST", "http://elsewhere.example", 403},
		{"DELETE", "null", 403},
		{"OPTIONS", "http://elsewhere.example", 403},
	} {
		req, err := http.NewRequest(tc.method, own+"/x/y", nil)
		require.NoError(t, err)
		if tc.origin != "" {
			req.Header.Set("Origin", tc.origin)
		}
		res, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		text, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, tc.want, res.StatusCode, tc)
		require.Empty(t, res.Header.Get("Access-Control-Allow-Origin"), tc)
		if tc.want == 200 {
			require.Equal(t, "done", string(text))
		}
	}
	http.DefaultClient.CloseIdleConnections()
}
