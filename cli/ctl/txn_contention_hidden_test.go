package ctl

import (
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestTxnContentionNamesTheRightThatShowsKeys(t *testing.T) {
	for key, namesRight := range map[string]bool{"??": true, "stock": false, strings.Repeat("long/", 20): false} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var answer any = struct{}{} // no keyspaces
			if strings.HasSuffix(r.URL.Path, "/contention") {
				answer = api.Contention{Keys: []api.ContendedKey{{Key: hex.EncodeToString([]byte(key))}}}
			}
			_ = json.NewEncoder(w).Encode(answer) // the command fails if the answer is lost
		}))
		t.Cleanup(s.Close)
		out := ctl(t, "--pd", s.URL, "txn", "contention")
		require.Contains(t, out, key)
		require.Equal(t, namesRight, strings.Contains(out, "the right admin"), out)
	}
}
