package pdapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/errtext"
)

// group returns a client of schedulers with these handlers.
func group(t *testing.T, handlers ...http.HandlerFunc) *Client {
	var urls []string
	for _, h := range handlers {
		s := httptest.NewServer(h)
		t.Cleanup(s.Close)
		urls = append(urls, s.URL)
	}
	c, err := New(strings.Join(urls, ","))
	require.NoError(t, err)
	return c
}

func answers(code int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, code) }
}

func breaksOff(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// onChange answers reads, and passes changes to a handler.
func onChange(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			answers(200, "{}")(w, r)
			return
		}
		h(w, r)
	}
}

func TestASilentSchedulerIsNotAskedAgain(t *testing.T) {
	var asked atomic.Int32
	c := group(t, func(_ http.ResponseWriter, r *http.Request) { asked.Add(1); <-r.Context().Done() }, answers(200, "{}"))
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := c.Stores(short)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	for range 2 {
		_, err = c.Stores(t.Context())
		require.NoError(t, err)
	}
	require.LessOrEqual(t, asked.Load(), int32(1))
}

func TestANewClientDoesNotWaitForAFirstAddressThatHangs(t *testing.T) {
	c := group(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, answers(200, "{}"))
	ctx, cancel := context.WithTimeout(t.Context(), answerBy-time.Millisecond)
	defer cancel()
	_, err := c.Stores(ctx)
	require.NoError(t, err)
}

func TestAClientDoesNotWaitForTheFormerLeaderDuringAnElection(t *testing.T) {
	hangs := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	ctx, cancel := context.WithTimeout(t.Context(), answerBy-time.Millisecond)
	defer cancel()
	_, err := group(t, answers(503, "no leader"), hangs, answers(200, "{}")).Stores(ctx)
	require.NoError(t, err)
}

func TestAnAnswerExplainsMoreThanSilence(t *testing.T) {
	_, err := group(t, breaksOff, answers(503, "no leader"), breaksOff).Stores(t.Context())
	require.Equal(t, &Error{503, "no leader"}, err)
}

func TestAChangeIsRepeatedOnlyIfItHadNoEffect(t *testing.T) {
	for i, c := range []struct {
		first http.HandlerFunc
		want  error
	}{
		{breaksOff, nil},
		{answers(503, "not leader"), nil},
		{answers(503, "the leader a does not answer: dial tcp: connection refused"), nil},
		{answers(503, "the leader a does not answer: EOF"), ErrUndetermined},
		{answers(503, errtext.NotLeader+": request timed out"), ErrUndetermined},
		{onChange(breaksOff), ErrUndetermined},
	} {
		_, err := group(t, c.first, answers(200, "{}")).Resign(t.Context())
		require.ErrorIs(t, err, c.want, i)
	}
}

func TestARemovalWhoseAnswerIsLostSucceeds(t *testing.T) {
	gone := onChange(answers(404, "not found"))
	_, err := group(t, onChange(breaksOff), gone).RemoveMember(t.Context(), "a")
	require.NoError(t, err)
	_, err = group(t, gone).RemoveMember(t.Context(), "a")
	require.ErrorContains(t, err, "not found")
}
