package gateway

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
)

// testCall returns a call at a gateway without a cluster.
func testCall(w http.ResponseWriter, method, target string) *call {
	r := httptest.NewRequest(method, target, strings.NewReader("body"))
	g := &Gateway{limits: newLimits(0), allowances: newAllowances(0), draining: r.Context()}
	g.feeds = newFeeds(g)
	c := &call{gateway: g, w: &answerWriter{ResponseWriter: w}, r: r, state: &state{read: time.Now()}}
	c.parsePath()
	c.params = parseParams(r.URL.RawQuery, routes[c.route].params)
	return c
}

func TestSpellingsOfOneRequest(t *testing.T) {
	check := func(fields string) string { return `{"checks":[{"key":"a",` + fields + `}]}` }
	for plain, others := range map[string][]string{
		check(`"version":"7"`): {
			check(`"version":"\"7\""`), check(`"version":"W/\"7\""`), check(`"version":"7","value":null,"exists":null`),
		},
		check(`"value":"v"`):    {check(`"version":null,"value":"v"`), "\ufeff" + check(`"value":"v"`)},
		check(`"exists":true`):  {check(`"version":null,"value":null,"exists":true`)},
		check(`"exists":false`): {check(`"version":null,"value":null,"exists":null`)},
		`{"ops":[{"op":"delete","key":"a"}]}`: {
			`{"checks":null,"ops":[{"op":"delete","key":"a","value":null,"by":null,"encoding":null}]}`,
		},
	} {
		want, err := parseBody([]byte(plain), form.Text)
		require.NoError(t, err)
		for _, other := range others {
			got, err := parseBody([]byte(other), form.Text)
			require.NoError(t, err, other)
			require.Equal(t, want, got, other)
		}
	}
}

func TestAPartOfAValueIsRefused(t *testing.T) {
	c := testCall(nil, "PUT", "/v1/keys/a")
	c.r.Header.Set("Content-Range", "bytes 4-7/8")
	_, err := c.readBody(maxBody)
	require.Equal(t, errcode.Invalid, errcode.Of(err))
}

func TestWrongMethods(t *testing.T) {
	for request, allowed := range map[string]string{
		"POST /v1/keys/a": "GET, HEAD, PUT, DELETE", "GET /v1/keyspaces/shop/txn/atomic": "POST",
		"DELETE /v1/scan": "GET, HEAD, POST", "HEAD /v1/watch": "GET", "POST /metrics": "GET, HEAD",
	} {
		method, path, _ := strings.Cut(request, " ")
		answer := httptest.NewRecorder()
		c := testCall(answer, method, path)
		c.fail(c.attempt())
		require.Equal(t, http.StatusMethodNotAllowed, answer.Code, request)
		require.Equal(t, allowed, answer.Header().Get("Allow"), request)
	}
}

// slowLink is the connection to a client that reads a number of bytes a second.
type slowLink struct {
	*httptest.ResponseRecorder
	rate     time.Duration
	deadline time.Time
}

func (l *slowLink) SetWriteDeadline(at time.Time) error {
	l.deadline = at
	return nil
}

func (l *slowLink) Write(b []byte) (int, error) {
	select {
	case <-time.After(time.Duration(len(b)) * time.Second / l.rate):
		return len(b), nil
	case <-time.After(time.Until(l.deadline)):
		return 0, os.ErrDeadlineExceeded
	}
}

func TestAnAnswerLastsWhileItsClientReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for rate, want := range map[time.Duration]error{4 << 10: nil, 1: os.ErrDeadlineExceeded} {
			c := testCall(&slowLink{ResponseRecorder: httptest.NewRecorder(), rate: rate}, "GET", "/v1/keys/a")
			c.begin(http.StatusOK, "")
			_, err := c.w.Write(make([]byte, 1<<20))
			require.Equal(t, want, err)
		}
	})
}

func TestASlowReaderHoldsAnAnswerForALimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testCall(&slowLink{ResponseRecorder: httptest.NewRecorder(), rate: 2 << 10}, "GET", "/v1/keys/a")
		began := time.Now()
		c.begin(http.StatusOK, "")
		_, err := c.w.Write(make([]byte, 8<<20))
		require.Equal(t, wholeBodyTimeout, time.Since(began))
		require.Equal(t, os.ErrDeadlineExceeded, err)
	})
}

func TestEachEventOfAStreamHasItsOwnTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testCall(&slowLink{ResponseRecorder: httptest.NewRecorder(), rate: 4 << 10}, "GET", "/v1/watch")
		c.beginStream()
		for range 3 {
			require.NoError(t, c.sendEvent("", func() {
				_, err := c.w.Write(make([]byte, 1<<20))
				require.NoError(t, err)
			}))
		}
	})
}

func TestAnEventSourceThatHasMissedChangesCloses(t *testing.T) {
	first, second := httptest.NewRecorder(), httptest.NewRecorder()
	c := testCall(first, "GET", "/v1/watch?from=5")
	c.r.Header.Set("Accept", "text/event-stream")
	c.beginStream()
	c.fail(errcode.Errorf(errcode.TooOld, "a gap"))
	require.Contains(t, first.Body.String(), "\nid: too_old\n")

	c = testCall(second, "GET", "/v1/watch?from=5")
	c.r.Header.Set("Accept", "text/event-stream")
	c.r.Header.Set("Last-Event-ID", "too_old")
	c.fail(c.attempt())
	require.Equal(t, http.StatusGone, second.Code)
}

func TestAClientStaysWithItsKeyspace(t *testing.T) {
	use := func(known string, in space) (id string, _ error) {
		answer := httptest.NewRecorder()
		c := testCall(answer, "GET", "/v1/keyspaces/shop/txn/keys/a")
		c.r.Header.Set(keyspaceHeader, known)
		err := c.checkKeyspace(in)
		return answer.Header().Get(keyspaceHeader), err
	}
	first, err := use("", space{cluster: 1, id: 1})
	require.NoError(t, err)
	_, err = use(first, space{cluster: 1, id: 1})
	require.NoError(t, err)
	_, err = use(first, space{cluster: 1, id: 11})
	require.Equal(t, errcode.Invalid, errcode.Of(err), "a successor")
	restored, err := use(first, space{cluster: 11, id: 2})
	require.NoError(t, err)
	_, err = use(restored, space{cluster: 11, id: 3})
	require.Equal(t, errcode.Invalid, errcode.Of(err), "a successor after the restore")
}
