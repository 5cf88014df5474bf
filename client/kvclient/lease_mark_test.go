package kvclient

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/errcode"
)

func TestTheMarkOfLeasesOutlastsAChangeOfTheScheduler(t *testing.T) {
	var requests atomic.Int32
	scheduler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		switch requests.Add(1) {
		case 1:
			panic(http.ErrAbortHandler) // the scheduler dies before it answers
		case 2:
			http.Error(w, "not leader", http.StatusServiceUnavailable)
		case 3:
			_, _ = w.Write([]byte("{}"))
		default:
			http.Error(w, "no such keyspace", http.StatusBadRequest)
		}
	}))
	defer scheduler.Close()
	pd, err := pdapi.New(scheduler.Listener.Addr().String())
	require.NoError(t, err)
	s := &leaseStore{pd: pd}

	_, err = s.Mark(t.Context(), 1, 2)
	require.NoError(t, err)
	_, err = s.Mark(t.Context(), 3, 4)
	require.Equal(t, errcode.Unsupported, errcode.Of(err))
	require.EqualValues(t, 4, requests.Load(), "a refusal is not repeated")
}

// The deadline is shorter than the HTTP client's own timeout.
func TestTheMarkOfLeasesOutlastsASchedulerThatHangs(t *testing.T) {
	var requests atomic.Int32
	scheduler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 {
			<-r.Context().Done()
		}
		_, _ = w.Write([]byte("{}"))
	}))
	defer scheduler.Close()
	pd, err := pdapi.New(scheduler.Listener.Addr().String())
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 4900*time.Millisecond)
	defer cancel()
	_, err = (&leaseStore{pd: pd}).Mark(ctx, 1, 2)
	require.NoError(t, err)
}
