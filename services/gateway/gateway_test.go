package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/connect"
	"github.com/shoal-kv/shoal/watch"
)

const validBody = `{"checks":[{"key":"a","version":null},{"key":"Yg==","value":"","encoding":"base64"}],
	"ops":[{"op":"put","key":"\ud83d\ude00","value":"\\ud800"},{"op":"add","key":"n","by":"-1"}]}`

func TestBodies(t *testing.T) {
	r, err := parseBody([]byte(validBody), form.Text)
	require.NoError(t, err)
	require.Equal(t, &kvclient.Request{
		Checks: []kvclient.Check{
			{Key: []byte("a"), Condition: kvclient.Absent}, {Key: []byte("b"), Condition: kvclient.HasValue, Value: []byte{}},
		},
		Ops: []kvclient.Op{
			{Kind: kvclient.Put, Key: []byte("😀"), Value: []byte(`\ud800`)}, {Kind: kvclient.Add, Key: []byte("n"), By: -1},
		},
	}, r)
	for body, want := range map[string]string{
		``:                    "unexpected end",
		`{"ops":[]} {}`:       "after top-level value",
		`{"Ops":[]}`:          `unknown field "Ops"`,
		`{"ops":[],"ops":[]}`: `duplicate field "ops"`,
		`{"checks":{}}`:       "must be lists",
		`{"ops":[null]}`:      `op is ""`,
		`{"ops":[{"op":"get","key":"a","key":"b"}]}`:            `duplicate field "key"`,
		`{"ops":[{"op":"get","key":"a","version":"1"}]}`:        `unknown field "version"`,
		`{"ops":[{"op":"get","key":"a","value":"b"}]}`:          "ops[0]: a put needs a value, and no other",
		`{"ops":[{"op":"put","key":"a"}]}`:                      "a put needs a value",
		`{"ops":[{"op":"put","key":"a","value":null}]}`:         "a put needs a value",
		`{"ops":[{"op":"put","key":"a","value":1}]}`:            "value cannot be a JSON number",
		`{"ops":[{"op":"add","key":"a","by":1}]}`:               "by cannot be a JSON number",
		`{"ops":[{"op":"add","key":"a"}]}`:                      "an add needs by",
		`{"ops":[{"op":"delete","key":"a","by":"1"}]}`:          "no other op has it",
		`{"ops":[{"op":"put","key":["a"]}]}`:                    "key cannot be a JSON array",
		`{"ops":[{"op":"get"}]}`:                                "key is missing",
		`{"ops":[{"op":"get","key":"a","encoding":"hex"}]}`:     "not in the encoding hex",
		`{"ops":[{"op":"get","key":"a","encoding":""}]}`:        "encoding: it must be",
		`{"ops":[{"op":"set","key":"a"}]}`:                      `op is "set"`,
		`{"ops":[{"op":"get","key":"\ud800"}]}`:                 "half of a",
		`{"ops":[{"op":"get","key":"\ude00\ud83d"}]}`:           "half of a",
		"{\"ops\":[{\"op\":\"get\",\"key\":\"\xff\"}]}":         "not UTF-8",
		`{"checks":[{"key":"a"}]}`:                              "exactly one",
		`{"checks":[{"key":"a","version":"1","exists":false}]}`: "exactly one",
		`{"checks":[{"key":"a","exists":null}]}`:                "exactly one",
		`{"checks":[{"key":"a","version":""}]}`:                 "is no version",
		`{"checks":[{"key":"a","version":"*"}]}`:                "is no version",
		`{"checks":[{"key":"a","version":"1","value":"b"}]}`:    "exactly one",
	} {
		_, err := parseBody([]byte(body), form.Text)
		require.ErrorContains(t, err, want, body)
		require.Equal(t, errcode.Invalid, errcode.Of(err))
	}
}

func TestABodyOfAnyLengthHasALimit(t *testing.T) {
	const limit = 100 << 10
	read := func(body io.Reader, length int) ([]byte, errcode.Code) {
		r := &http.Request{Body: io.NopCloser(body), ContentLength: int64(length)}
		r.Header = http.Header{"Content-Length": {fmt.Sprint(length)}}
		got, err := (&call{gateway: &Gateway{limits: newLimits(0)}, r: r, w: new(answerWriter)}).readBody(limit)
		return got, errcode.Of(err)
	}
	for _, size := range []int{0, 4 << 10, 4<<10 + 1, limit, limit + 1} {
		for _, length := range []int{size, -1} {
			sent := bytes.Repeat([]byte("v"), size)
			got, code := read(bytes.NewReader(sent), length)
			if size > limit {
				require.Equal(t, errcode.TooLarge, code)
				continue
			}
			require.Equal(t, sent, got)
			_, code = read(io.MultiReader(bytes.NewReader(sent), iotest.ErrReader(io.ErrUnexpectedEOF)), length)
			require.Equal(t, errcode.Invalid, code, "a part of a value is never written")
		}
	}
}

// FuzzRequest checks that no input makes a parser panic, and that each row reads back unchanged.
func FuzzRequest(f *testing.F) {
	f.Add([]byte(validBody))
	f.Add([]byte("prefix=%00\"\\&cursor=AAAAAAAAAAAA\n\xff"))
	f.Fuzz(func(t *testing.T, input []byte) {
		_, _ = parseBody(input, form.Text)
		p := parseParams(string(input), routes["GET scan"].params)
		p.addRange(input)
		p.resume(&kvclient.Scan{Range: p.keyRange()}, p.level())

		var text bytes.Buffer
		rowFormat{encoding: form.Text, value: true}.write(&text, &kvclient.Row{Key: input, Value: []byte("v")})
		r, err := parseBody([]byte(`{"checks":[`+text.String()+`]}`), form.Hex)
		require.NoError(t, err)
		require.Equal(t, string(input), string(r.Checks[0].Key))
		require.NotContains(t, text.String(), "\n")
	})
}

func TestOpenAPIHasEachRouteAndParameter(t *testing.T) {
	var document struct {
		Paths map[string]map[string]json.RawMessage
	}
	require.NoError(t, json.Unmarshal([]byte(OpenAPI), &document))
	for route, r := range routes {
		method, name, _ := strings.Cut(route, " ")
		var operation struct{ Parameters []map[string]string }
		require.NoError(t, json.Unmarshal(document.Paths["/"+name][strings.ToLower(method)], &operation), route)
		var names []string
		for _, p := range operation.Parameters {
			if name := strings.TrimPrefix(p["$ref"], "#/components/parameters/"); !strings.Contains(name, "-") { // no header
				names = append(names, name)
			}
		}
		require.ElementsMatch(t, r.params, names, route)
	}
	for code := range maps.Keys(statuses) {
		require.Contains(t, OpenAPI, `"`+code.String()+`"`)
	}
}

func TestOneCallerGetsHalf(t *testing.T) {
	for _, half := range []usage{{requests: maxRequests / 2}, {bytes: maxBytes / 2}} {
		l, one := newLimits(0), usage{requests: min(half.requests, 1), bytes: min(half.bytes, 1)}
		require.NoError(t, l.take("ann", half))
		require.Equal(t, errcode.Throttled, errcode.Of(l.take("ann", one)))
		require.NoError(t, l.take("bob", half))
		require.Equal(t, errcode.Throttled, errcode.Of(l.take("eve", one)))
		require.NoError(t, l.take("ann", usage{}.minus(half)))
		require.NoError(t, l.take("eve", one))
		l.forgetIdle()
		require.ElementsMatch(t, []string{"bob", "eve"}, slices.Collect(maps.Keys(l.callers)))
	}
}

func TestTokensAndTheAgeOfGrants(t *testing.T) {
	now := time.Unix(1000, 0)
	s := newState(api.Gateway{AllowedNames: []string{"ann"}, Tokens: []api.Token{
		{Hash: api.TokenHash("a"), Name: "ann", Expires: 1001}, {Hash: api.TokenHash("b"), Name: "bob"},
	}}, now)
	code := func(at time.Time, header ...string) errcode.Code {
		_, err := s.authenticate(&http.Request{Header: http.Header{"Authorization": header}}, at)
		return errcode.Of(err)
	}
	require.Empty(t, code(now, "bearer a"))
	require.Equal(t, errcode.Unauthenticated, code(now.Add(time.Second), "Bearer a"))
	require.Equal(t, errcode.Unauthenticated, code(now, "Basic a"))
	require.Equal(t, errcode.Unauthenticated, code(now, "Bearer a", "Bearer b"))
	require.Equal(t, errcode.Denied, code(now, "Bearer b"), "cert-allowed-cn")

	require.NoError(t, s.usable(true, now.Add(trustFor)))
	require.Error(t, s.usable(true, now.Add(trustFor+1)))
	require.NoError(t, s.usable(false, now.Add(time.Hour)))
	require.Error(t, new(state).usable(false, now))
}

func TestATokenHasNoRightsOfAMember(t *testing.T) {
	c := &call{state: newState(api.Gateway{Members: []string{"store"}}, time.Time{}), r: new(http.Request), name: "store"}
	read := need{keys: [][]byte{[]byte("k")}}
	require.NoError(t, c.check(space{}, read), "the certificate")
	c.r.Header = http.Header{"Authorization": {"Bearer a"}}
	require.Error(t, c.check(space{}, read))
}

func testFeed(raw bool) *feed { return newFeed(feedName{space: space{raw: raw}}, 0, 0) }

func changed(key string, commitTS uint64, size int) watch.Change {
	return watch.Change{Key: []byte(key), Value: make([]byte, size), CommitTS: commitTS}
}

func event(f *feed, at uint64) string {
	v := f.view()
	changes, end := v.after(at, keyrange.Range{})
	text := ""
	for _, c := range changes {
		text += string(c.Key) + " "
	}
	return fmt.Sprint(text, end)
}

func TestAFeedSendsWholeTimestamps(t *testing.T) {
	f, woken := testFeed(false), make(chan struct{}, 1)
	f.subscribe([]byte("d"), woken)
	batch := watch.Batch{Resolved: 6, Changes: []watch.Change{
		changed("d", 9, 1), changed("b", 5, 1), changed("c", 6, 1), changed("a", 5, eventBytes),
	}}
	require.NoError(t, f.add(&batch, keptBytes))
	require.Len(t, woken, 1, "a long poll does not wait for the resolved timestamp")
	require.Equal(t, []string{"a b 5", "c 6", "6", "7"}, []string{event(f, 0), event(f, 5), event(f, 6), event(f, 7)})

	require.NoError(t, f.add(&watch.Batch{Resolved: 10}, eventBytes))
	require.Equal(t, uint64(5), f.view().floor)
	require.Len(t, f.view().log, 2, "the log keeps no part of a timestamp")
	require.Equal(t, "c d 10", event(f, 5))

	err := f.add(&watch.Batch{Resolved: 11, Gaps: []watch.Gap{{}}}, keptBytes)
	require.Equal(t, errcode.TooOld, errcode.Of(err))
	require.Equal(t, "10", event(f, 10), "no event passes a gap")
	large := changed("e", 20, 1<<20)
	err = f.add(&watch.Batch{Resolved: 10, Changes: slices.Repeat([]watch.Change{large}, 64)}, keptBytes)
	require.Equal(t, errcode.TooOld, errcode.Of(err))
}

func TestARawFeedBeginsAgain(t *testing.T) {
	f, woken := testFeed(true), make(chan struct{}, 1)
	f.subscribe([]byte("deleted"), woken)
	for range 2 {
		at := f.view().head
		require.NoError(t, f.add(&watch.Batch{Reset: []watch.Range{{}}, Changes: []watch.Change{changed("a", 0, 1)}}, keptBytes))
		require.Empty(t, woken)
		require.NoError(t, f.add(&watch.Batch{Resolved: 5, Changes: []watch.Change{changed("b", 0, 1)}}, keptBytes))
		require.Len(t, woken, 1, "the key may have been deleted without a change")
		<-woken
		require.Greater(t, f.view().floor, at, "each watcher must scan")
		at = f.view().head
		require.NoError(t, f.add(&watch.Batch{Resolved: 6, Changes: []watch.Change{changed("c", 0, 1)}}, keptBytes))
		require.Equal(t, fmt.Sprint("c ", at+1), event(f, at))
	}
}

func TestFeedsShareTheirMemory(t *testing.T) {
	fs := newFeeds(nil)
	for range 16 {
		fs.all = append(fs.all, &feed{membership: membership{users: 1}})
	}
	small, large := fs.all[0], fs.all[1]
	keep, err := fs.account(small)
	require.NoError(t, err)
	require.Equal(t, 8<<20, keep)
	large.pending.Bytes = maxFeedBytes + 1
	_, err = fs.account(large)
	require.Equal(t, errcode.Throttled, errcode.Of(err))
	_, err = fs.account(small)
	require.NoError(t, err)
}

func TestOneCallerLeavesWatchersAndFeedsToOthers(t *testing.T) {
	l := newLimits(0)
	require.NoError(t, l.take("ann", usage{watchers: ownWatchers}))
	require.Equal(t, errcode.Throttled, errcode.Of(l.take("ann", usage{watchers: 1})))
	require.NoError(t, l.take("bob", usage{watchers: maxWatchers - ownWatchers}))
	require.Equal(t, errcode.Throttled, errcode.Of(l.take("eve", usage{watchers: 1})))

	ended, end := context.WithCancel(t.Context())
	end()
	scheduler := httptest.NewServer(http.NotFoundHandler())
	defer scheduler.Close()
	g := &Gateway{cluster: connect.To(t, scheduler.URL), alive: ended, states: newStates(nil, nil)}
	defer g.running.Wait()
	fs := newFeeds(g)
	for range ownFeeds {
		fs.all = append(fs.all, &feed{membership: membership{starter: "ann", users: 1}})
	}
	start := func(caller string) errcode.Code {
		_, err := fs.catchUp(caller, feedName{prefix: caller}, 1, 2)
		return errcode.Of(err)
	}
	require.Equal(t, errcode.Throttled, start("ann"))
	require.Empty(t, start("bob"))
	fs.leave(fs.all[0])
	require.Empty(t, start("ann"))
}

// trivial is a member of a pool that is open at once.
type trivial struct {
	membership
	name  string
	err   error
	ended bool
}

func (m *trivial) failure() error { return m.err }

func (m *trivial) run(ctx context.Context, _ *Gateway) {
	close(m.opened)
	<-ctx.Done()
	m.ended = true
}

func TestAFullPoolClosesItsOldestIdleMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pool[*trivial]{gateway: &Gateway{alive: t.Context()}, most: 2, own: 3, errLimit: busy("2")}
		use := func(name string) *trivial {
			m, _ := p.use("ann", func(m *trivial) bool { return m.name == name }, func() *trivial { return &trivial{name: name} })
			synctest.Wait()
			return m
		}
		a, b := use("a"), use("b")
		require.Same(t, a, use("a"))
		p.leave(a)
		require.Nil(t, use("c"), "both are in use")
		p.leave(b)
		<-time.After(time.Second)
		p.leave(a)
		c := use("c")
		require.Equal(t, []bool{false, true}, []bool{a.ended, b.ended})

		c.err = errStopping
		require.NotSame(t, c, use("c"), "a member that has failed gets no new user")
		p.leave(c)
		synctest.Wait()
		require.True(t, c.ended)
	})
}
