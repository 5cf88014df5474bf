package status

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCompact(t *testing.T) {
	var failure error
	h := Handler(Options{Compact: func(context.Context) (Compacted, error) { return Compacted{9, 2}, failure }})
	ask := func(method string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, "/compact", nil))
		return w
	}
	require.JSONEq(t, `{"bytes_before":9,"bytes_after":2}`, ask(http.MethodPost).Body.String())
	require.Equal(t, http.StatusMethodNotAllowed, ask(http.MethodGet).Code)
	failure = errors.New("no room")
	w := ask(http.MethodPost)
	require.Equal(t, http.StatusConflict, w.Code)
	require.Equal(t, "no room\n", w.Body.String())
}
