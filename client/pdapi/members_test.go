package pdapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARemovalWaitsUntilEtcdCountsANewMember(t *testing.T) {
	var removals atomic.Int32
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"name":"a","leader":{"name":"a"},"members":[{"name":"a"},{"name":"b"}]}`)
	})
	mux.HandleFunc("DELETE /", func(w http.ResponseWriter, _ *http.Request) {
		attempt := removals.Add(1)
		if attempt == 1 {
			http.Error(w, `"etcd does not remove the member: etcdserver: unhealthy cluster"`, http.StatusInternalServerError)
			return
		}
		io.WriteString(w, `"removed"`)
	})
	scheduler := httptest.NewServer(mux)
	defer scheduler.Close()
	c, err := New(scheduler.URL)
	require.NoError(t, err)
	defer c.Close()
	_, err = c.RemoveMember(t.Context(), "b")
	require.NoError(t, err)
	require.EqualValues(t, 2, removals.Load())
}
