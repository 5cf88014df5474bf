package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAServiceWithoutRequestsLearnsNewSchedulers(t *testing.T) {
	t.Parallel()
	successor := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(successor.Close)
	first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"header":{"cluster_id":7},"members":[{"client_urls":["`+successor.URL+`"]}]}`)
	}))
	t.Cleanup(first.Close)
	c, err := New(Options{PD: first.URL})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	var following sync.WaitGroup
	t.Cleanup(following.Wait)
	following.Go(func() { c.FollowMembers(t.Context()) })
	require.Eventually(t, func() bool { return slices.Contains(c.Addresses(), successor.Listener.Addr().String()) },
		time.Minute, 10*time.Millisecond)
}
