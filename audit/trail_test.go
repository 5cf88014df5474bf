package audit

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
)

func newTrail(t *testing.T, o Options) *Trail {
	o.DataDir, o.Logger = t.TempDir(), zap.NewNop()
	trail := New(o)
	t.Cleanup(trail.Close)
	return trail
}

func records(t *testing.T, trail *Trail, q Query) []Record {
	t.Helper()
	e, err := trail.Read(q)
	require.NoError(t, err)
	require.False(t, e.Incomplete)
	return e.Records
}

func send(h http.Handler, method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	return w
}

// settings is a server with a JSON object that requests change. during is called within each change.
func settings(trail *Trail, during func()) http.Handler {
	state := map[string]any{"limit": 1, "other": 2, "start_key": "6D61726B"}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /a", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(state) })
	mux.HandleFunc("POST /{name}", func(w http.ResponseWriter, r *http.Request) {
		if during(); json.NewDecoder(r.Body).Decode(&state) != nil {
			http.Error(w, `"cannot split at key 6D61726B"`, http.StatusBadRequest)
		}
	})
	return trail.Handler(Classes{"GET /a": Admin, "POST /{name}": ChangeOf("/{name}")}, mux)
}

func TestAChangeIsRecordedBeforeItIsMade(t *testing.T) {
	trail := newTrail(t, Options{Redaction: log.HideData})
	var during []Record
	h := settings(trail, func() { during = records(t, trail, Query{}) })
	const body = `{"limit": 5, "start_key": "6D61726B32", "token": "mark"}`
	require.Equal(t, http.StatusOK, send(h, "POST", "/a?force=true&end_key=mark", body).Code)
	require.Len(t, during, 1)
	require.Equal(t, Unknown, during[0].Outcome, "this is what a kill leaves")
	require.Contains(t, send(h, "GET", "/a", "").Body.String(), `"limit":5`, "the handler gets the whole body")
	want := Record{
		Time: during[0].Time, ID: during[0].ID, Address: "192.0.2.1:1234", Action: "POST /{name}",
		Object: "/a?end_key=?&force=true", Old: `{"limit":1,"start_key":"?"}`,
		New: `{"limit":5,"start_key":"?","token":"?"}`, Outcome: Applied,
		Applied: `{"limit":5,"start_key":"?","token":"?"}`,
	}
	require.Equal(t, []Record{want}, records(t, trail, Query{}))

	send(h, "POST", "/"+strings.Repeat("ü", 1000), "mark")
	rejected := records(t, trail, Query{})[1]
	require.Equal(t, Rejected, rejected.Outcome)
	require.Equal(t, "cannot split at key ?", rejected.Reason)
	require.LessOrEqual(t, len(rejected.Object), maxField)
	text, err := os.ReadFile(trail.changes.name)
	require.NoError(t, err)
	require.NotRegexp(t, "mark|6D61726B", string(text))
	require.Equal(t, []Record{want}, records(t, trail, Query{Until: rejected.Time}))
	require.Equal(t, []Record{rejected}, records(t, trail, Query{Since: rejected.Time}))
}

func TestATrailThatCannotBeWritten(t *testing.T) {
	for required, code := range map[bool]int{false: http.StatusOK, true: http.StatusInsufficientStorage} {
		trail, changed := newTrail(t, Options{Required: required}), false
		h := settings(trail, func() { changed = true })
		require.NoError(t, os.WriteFile(filepath.Dir(trail.changes.name), nil, 0o600))
		require.Equal(t, code, send(h, "POST", "/a", "{}").Code)
		require.Equal(t, !required, changed)
		require.True(t, trail.Fails())
		require.Equal(t, required, trail.Routine(t.Context(), "backup", nil) != nil)

		require.NoError(t, os.Remove(filepath.Dir(trail.changes.name)))
		require.Equal(t, http.StatusOK, send(h, "POST", "/a", "{}").Code)
		require.False(t, trail.Fails())
	}
}

func TestAWrittenRefusalHidesNoFailedChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trail := newTrail(t, Options{})
		h := settings(trail, func() {})
		require.NoError(t, os.MkdirAll(trail.changes.name, 0o700))
		send(h, "POST", "/a", "{}")
		trail.Refuse(rpc.Origin{}, "read", Refused)
		synctest.Wait()
		require.FileExists(t, trail.refusals.name)
		require.True(t, trail.Fails())

		require.NoError(t, os.Remove(trail.changes.name))
		send(h, "POST", "/a", "{}")
		require.False(t, trail.Fails())
	})
}

func TestDamagedLinesAreCounted(t *testing.T) {
	trail := newTrail(t, Options{})
	h := settings(trail, func() {})
	send(h, "POST", "/a", "{}")
	info, err := os.Stat(trail.changes.name)
	require.NoError(t, err)
	require.NoError(t, os.Truncate(trail.changes.name, info.Size()-10))
	send(h, "POST", "/a", "{}")
	e, err := trail.Read(Query{})
	require.NoError(t, err)
	require.Equal(t, []int{1, 0}, []int{e.Torn, e.Unreadable})
	require.Equal(t, []Outcome{Unknown, Applied}, []Outcome{e.Records[0].Outcome, e.Records[1].Outcome})
	require.Equal(t, http.StatusBadRequest, send(trail, "GET", "/audit?since=yesterday", "").Code)
}

func TestOldFilesAreDeleted(t *testing.T) {
	trail := newTrail(t, Options{})
	trail.changes.limit = 1
	for i := range fileCount + 2 {
		require.NoError(t, trail.write(&trail.changes, false, Record{ID: fmt.Sprint(i), Time: time.Now()}))
	}
	kept := records(t, trail, Query{})
	require.Len(t, kept, fileCount)
	require.Equal(t, "2", kept[0].ID)
	e, err := trail.Read(Query{})
	require.NoError(t, err)
	require.Equal(t, kept[0].Time, e.Begins)
	e, err = trail.Read(Query{Since: kept[1].Time})
	require.NoError(t, err)
	require.Zero(t, e.Begins)
}

func TestALongExcerptSaysThatItIsIncomplete(t *testing.T) {
	trail := newTrail(t, Options{})
	many := make([]Record, 2*maxRecords+1)
	for i := range many {
		many[i] = Record{ID: fmt.Sprint(i), Time: time.Unix(int64(i), 0)}
	}
	require.NoError(t, trail.write(&trail.changes, false, many...))
	e, err := trail.Read(Query{})
	require.NoError(t, err)
	require.True(t, e.Incomplete)
	require.Len(t, e.Records, maxRecords)
	require.Equal(t, fmt.Sprint(maxRecords+1), e.Records[0].ID)
}

func TestRefusalsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trail := newTrail(t, Options{})
		from := func(name string) rpc.Origin { return rpc.Origin{Caller: rpc.Caller{Name: name}} }
		written := func() (lines int, sum uint64, kinds map[string]bool) {
			synctest.Wait()
			kinds = make(map[string]bool)
			for _, r := range records(t, trail, Query{Refusals: true}) {
				lines, sum, kinds[r.Caller+" "+r.Action] = lines+1, sum+r.Count, true
			}
			return lines, sum, kinds
		}
		trail.Refuse(from("shop"), "write", Refused)
		lines, _, _ := written()
		require.Equal(t, 1, lines, "the first at once")
		for i := range 100_000 {
			trail.Refuse(from("shop"), fmt.Sprint("read keyspace ", i), Refused)
		}
		trail.Refuse(from("bank"), "write", Refused)
		for i := range 2 * maxKinds {
			trail.Refuse(from(fmt.Sprint(i)), "write", Refused)
		}
		time.Sleep(countEvery)
		lines, sum, kinds := written()
		require.EqualValues(t, 100_002+2*maxKinds, sum)
		require.LessOrEqual(t, lines, maxKinds+3)
		require.True(t, kinds["bank write"] && kinds["shop (others)"] && kinds["(others) (others)"])
		require.NoFileExists(t, trail.changes.name)

		time.Sleep(2 * countEvery)
		idle, _, _ := written()
		require.Equal(t, lines, idle)
		require.Empty(t, trail.counted.kinds)
		require.Empty(t, trail.counted.ofCaller)
	})
}

type rangeRequest struct{}

func (rangeRequest) GetStartKey() []byte { return []byte("a") }
func (rangeRequest) GetEndKey() []byte   { return nil }

func TestCallsAreRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trail := newTrail(t, Options{})
		calls := Calls{
			Trail: trail, Class: func(method string, _ any) Class { return Class(method) },
			Rejection: func(answer any) string { return answer.(string) },
		}
		call := func(class Class, req any, answer string, err error) {
			_, got := calls.Call(t.Context(), req, &grpc.UnaryServerInfo{FullMethod: string(class)},
				func(context.Context, any) (any, error) { return answer, err })
			require.Equal(t, err, got)
		}
		call(Admin, nil, "", nil)
		call(Change, map[string]any{"header": 1, "id": 7, "value": "secret"}, "", nil)
		call(Change, nil, "no such keyspace", nil)
		call(Change, nil, "", status.Error(codes.Unavailable, "not leader"))
		for range 4 {
			call(Routine, rangeRequest{}, "", nil)
			time.Sleep(routineEvery / 2)
		}
		var got []string
		for _, r := range records(t, trail, Query{}) {
			got = append(got, fmt.Sprint(r.Outcome, " ", r.Object, r.New, r.Reason))
		}
		require.Equal(t, []string{
			`applied {"id":7,"value":"?"}`, "rejected no such keyspace", "failed not leader", "requested [61, )",
			"requested [61, )",
		}, got)
	})
}

func TestReplaced(t *testing.T) {
	for _, tc := range [][3]string{
		{`{"a":{"b":1,"c":2},"uptime":1}`, `{"a":{"b":1,"c":3},"uptime":2}`, `{"a":{"c":2}}`},
		{`{"grants":[1,2,3]}`, `{"grants":[3,1,4]}`, `{"grants":[2]}`},
		{`{"grants":[1]}`, `{"grants":[0,1]}`, `null`},
		{`"info"`, `"debug"`, `"info"`},
		{`{"a":1}`, `null`, `{"a":1}`},
	} {
		before, _ := decoded(strings.NewReader(tc[0]))
		after, _ := decoded(strings.NewReader(tc[1]))
		old, _ := replaced(before, after)
		text, err := json.Marshal(old)
		require.NoError(t, err)
		require.Equal(t, tc[2], string(text))
	}
}

func TestDamageCountsOnlyForItsTime(t *testing.T) {
	trail := newTrail(t, Options{})
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	require.NoError(t, trail.write(&trail.changes, false, Record{ID: "a", Time: at(10), Outcome: Requested}))
	require.NoError(t, trail.changes.append([]byte("noise\n"), false))
	require.NoError(t, trail.write(&trail.changes, false, Record{ID: "b", Time: at(20), Outcome: Requested}))
	for q, want := range map[Query]int{{Until: at(9)}: 0, {Since: at(12), Until: at(13)}: 1, {Since: at(21)}: 0} {
		e, err := trail.Read(q)
		require.NoError(t, err)
		require.Equal(t, want, e.Unreadable, q)
	}
}

func TestIgnoredFieldsDisplaceNothing(t *testing.T) {
	long := strings.Repeat("0", maxCompound)
	for name, about := range map[string]string{
		"a long text": `"` + long + `"`, "a long list": "[" + strings.Repeat("0,", maxCompound) + "0]",
		"a long body": strings.Repeat(" ", longestBody) + "0",
	} {
		trail := newTrail(t, Options{})
		var grant struct {
			Name string `json:"name"`
		}
		h := trail.Handler(Classes{"POST /a": ChangeOf("/a")}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				require.NoError(t, json.NewDecoder(r.Body).Decode(&grant))
				Decoded(r, &grant)
			}
			require.NoError(t, json.NewEncoder(w).Encode(grant))
		}))
		send(h, "POST", "/a?force=true&about="+long, `{"about":`+about+`,"name":"bob"}`)
		r := records(t, trail, Query{})[0]
		require.Contains(t, r.New, `"name":"bob"`, name)
		require.Contains(t, r.Object, "force=true", name)
		require.Equal(t, `{"name":"bob"}`, r.Applied, name)
	}
}

func TestRecordsHideOrMarkQuotedKeys(t *testing.T) {
	long := strings.Repeat("secret<", maxField)
	marked := regexp.MustCompile(`‹[^›]*›`)
	for _, redaction := range []log.Redaction{log.HideData, log.MarkData} {
		for _, key := range []string{"secret", "a›secret", long, "a" + long} {
			trail := newTrail(t, Options{Redaction: redaction})
			h := trail.Handler(Classes{"POST /a": Change}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusBadRequest)
				_ = json.NewEncoder(w).Encode(fmt.Sprintf("no region begins at the raw key %q", key))
			}))
			send(h, "POST", "/a?key="+url.QueryEscape(key), fmt.Sprintf(`{"key":%q}`, key))
			r := records(t, trail, Query{})[0]
			require.Contains(t, r.Reason, `no region begins at the raw key "`)
			for _, text := range []string{r.Reason, r.Object, r.New} {
				require.NotContains(t, marked.ReplaceAllString(text, ""), "secret", redaction)
			}
		}
	}
}
