package dashboard_test

import (
	"encoding/hex"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/view"
)

func get(t *testing.T, url string) (*http.Response, string) {
	t.Helper()
	res, err := http.Get(url)
	require.NoError(t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return res, string(body)
}

func shows[T any](t *testing.T, url string) (v T) {
	t.Helper()
	res, body := get(t, url)
	require.Equal(t, 200, res.StatusCode, body)
	require.NoError(t, json.Unmarshal([]byte(body), &v), body)
	return v
}

type strip struct {
	Regions int
	Buckets []struct {
		Start                     string
		N, Size, Keys             int
		Region                    uint64
		Read, Write               int
		ReadMost                  int `json:"read_most"`
		WriteMost                 int `json:"write_most"`
		BothMost                  int `json:"both_most"`
		Leaderless, Pending, Down int
		Unavailable, Degraded     int
		Holes                     int
	}
	Hottest []struct {
		ID   uint64
		Read struct{ Bytes int }
	}
}

// The page contains everything that it needs, and its policy forbids requests to other sites.
func TestPageIsSelfContained(t *testing.T) {
	s := serve(t, func() dashboard.Source { return nil })
	for _, path := range []string{"/dashboard", "/dashboard/"} {
		res, body := get(t, s.URL+path)
		require.Equal(t, 200, res.StatusCode)
		require.Equal(t, "text/html; charset=utf-8", res.Header.Get("Content-Type"))
		require.Contains(t, res.Header.Get("Content-Security-Policy"), "default-src 'none'")
		require.NotRegexp(t, regexp.MustCompile(`(src|href)="[^d]`), body)
		require.Equal(t, 2, strings.Count(body, "http"), "the name space of the icon's SVG, and uPlot's first comment")
		require.Contains(t, body, "Copyright (c) 2022 Leon Sorokin", "uPlot's licence")
		require.NotContains(t, body, "/* include")
		require.Contains(t, body, "http://www.w3.org/2000/svg")
	}
	res, _ := get(t, s.URL+"/dashboard/other")
	require.Equal(t, 404, res.StatusCode)
	res, err := http.Post(s.URL+"/dashboard", "", nil)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, 405, res.StatusCode)
}

func TestNobodyLeads(t *testing.T) {
	s := serve(t, func() dashboard.Source { return nil })
	for _, path := range []string{"overview", "strip", "events", "region/1", "locate", "history", "tables"} {
		res, body := get(t, s.URL+dashboard.API+path)
		require.Equal(t, 503, res.StatusCode)
		require.Equal(t, "\"not leader\"\n", body)
	}
}

// without returns a JSON object without these fields, after it has compared them with the API's form.
func without(t *testing.T, got any, form any, fields ...string) object {
	text, err := json.Marshal(form)
	require.NoError(t, err)
	var want object
	require.NoError(t, json.Unmarshal(text, &want))
	rest := maps.Clone(got.(object))
	for _, field := range fields {
		require.Equal(t, want[field], rest[field], field)
		delete(rest, field)
	}
	return rest
}

// The answers contain the forms of the HTTP API, and what the page shows beside them.
func TestOverview(t *testing.T) {
	f := newFake(60)
	s := serve(t, func() dashboard.Source { return f })
	o := shows[object](t, s.URL+dashboard.API+"overview")
	require.Equal(t, "7000000000000000001", o["cluster_id"], "a number would lose its last digits in a browser")
	require.Equal(t, "scheduler-2", o["leader"])
	require.Len(t, o["members"], 2)
	require.Equal(t, object{
		"level": "risk", "headline": "3000 regions available; 1 of 4 stores does not report", "next": "shoal ctl store",
		"unavailable": 0.0,
	}, o["health"])
	stores := o["stores"].([]any)
	require.Len(t, stores, 4)
	require.Equal(t, object{
		"silent":   4000.0,
		"capacity": float64(100 << 30), "available": float64(60 << 30), "used": float64(30 << 30),
		"read": object{"bytes": float64(3 << 20), "keys": 700.0}, "write": object{"bytes": 0.0, "keys": 0.0},
		"trouble": []any{"slow"},
	}, without(t, stores[2], f.overview.Stores[2].Form, "store", "status"))
	down := stores[3].(object)
	require.Equal(t, "Down", down["store"].(object)["state_name"])
	require.Equal(t, object{"bytes": 0.0, "keys": 0.0}, down["read"], "what it said an hour ago is not so any more")
	require.Equal(t, object{
		"desc": "balance-region", "brief": "mv peer: store [1] to [2]", "kind": "region", "status": "STARTED",
		"steps": []any{"add learner", "promote"},
	}, without(t, o["running"].([]any)[0], api.Operator{
		RegionID: 3, Priority: "low", OperatorProgress: api.OperatorProgress{Current: 1}, CreatedAt: wall.Add(-3 * time.Second),
	}, "region_id", "region_epoch", "priority", "current_step", "create_at"))
	require.Len(t, o["feeds"], 3, "the fourth store does not report")
	require.Equal(t, object{
		"store_id": 3.0, "client": "10.0.0.9:5000", "regions": 20.0, "queued_bytes": float64(3 << 20), "behind_ms": 61000.0,
		"region_id": 7.0, "held_by": object{"key": hex.EncodeToString([]byte("order/17")), "age_ms": 62000.0},
	}, o["feeds"].([]any)[2])
	require.Len(t, o["ended"], 50)
}

// The strip can show any number of regions, and its pieces together contain all of them.
func TestStripFoldsRegions(t *testing.T) {
	for _, n := range []int{4, 100, 101, 5000} {
		f := newFake(n)
		s := serve(t, func() dashboard.Source { return f })
		got := shows[strip](t, s.URL+dashboard.API+"strip?buckets=100")
		require.Equal(t, n, got.Regions)
		require.LessOrEqual(t, len(got.Buckets), 100)
		require.GreaterOrEqual(t, len(got.Buckets), min(n, 50))
		next, read, leaderless, pending := 0, 0, 0, 0
		for _, b := range got.Buckets {
			first := f.regions[next]
			require.Equal(t, first.ID(), b.Region)
			require.Equal(t, hex.EncodeToString(first.Meta.StartKey), b.Start)
			most := 0
			for _, r := range f.regions[next : next+b.N] {
				most = max(most, int(r.Load.BytesRead))
			}
			require.Equal(t, most, b.ReadMost)
			require.Equal(t, b.N*90<<20, b.Size)
			require.Zero(t, b.Holes)
			next, read, leaderless, pending = next+b.N, read+b.Read, leaderless+b.Leaderless, pending+b.Pending
		}
		require.Equal(t, n, next)
		all := 0
		for _, r := range f.regions {
			all += int(r.Load.BytesRead)
		}
		require.Equal(t, all, read)
		require.Equal(t, 1, leaderless)
		require.Equal(t, 1, pending)
	}
}

func TestStripNamesTheHottest(t *testing.T) {
	f := newFake(500)
	f.regions[123].Load.BytesRead = 1 << 30
	f.regions[321].Load.BytesWritten = 1 << 29
	s := serve(t, func() dashboard.Source { return f })
	got := shows[strip](t, s.URL+dashboard.API+"strip")
	require.Len(t, got.Hottest, 8)
	require.Equal(t, uint64(124), got.Hottest[0].ID)
	require.Equal(t, uint64(322), got.Hottest[1].ID)
	require.Equal(t, 49<<10, got.Hottest[2].Read.Bytes)
}

// A region with one living replica of three is marked, although its last report had no problem.
func TestStripMarksUnavailableRegions(t *testing.T) {
	f := newFake(10)
	f.regions[6].Meta.Peers[0].StoreId = 4 // this store is down
	f.regions[7].Meta.Peers[0].StoreId, f.regions[7].Meta.Peers[1].StoreId = 4, 5
	s := serve(t, func() dashboard.Source { return f })
	for i, b := range shows[strip](t, s.URL+dashboard.API+"strip").Buckets {
		require.Equal(t, i == 7, b.Unavailable == 1, "region %d", b.Region)
		require.Equal(t, i == 6, b.Degraded == 1, "region %d", b.Region)
	}
}

func TestStripOfARange(t *testing.T) {
	f := newFake(500)
	f.regions = append(f.regions[:30:30], f.regions[31:]...) // a hole
	s := serve(t, func() dashboard.Source { return f })
	key := func(i int) string { return hex.EncodeToString(f.regions[i].Meta.StartKey) }
	got := shows[strip](t, s.URL+dashboard.API+"strip?buckets=100&start="+key(20)+"&end="+key(40))
	require.Equal(t, 20, got.Regions)
	require.Equal(t, key(20), got.Buckets[0].Start)
	require.Equal(t, 1, got.Buckets[10].Holes, "before the region after the hole")
	got = shows[strip](t, s.URL+dashboard.API+"strip?buckets=100&start="+key(450))
	require.Equal(t, 49, got.Regions)
}

// Many users who request the same strip cost as much as one.
func TestStripsAreKeptForAWhile(t *testing.T) {
	f := newFake(500)
	s := serve(t, func() dashboard.Source { return f })
	for range 20 {
		shows[strip](t, s.URL+dashboard.API+"strip")
	}
	require.Less(t, f.scans.Load(), int64(10*(500/page+2)))
	other := newFake(10)
	var source dashboard.Source = f
	s = serve(t, func() dashboard.Source { return source })
	require.Equal(t, 500, shows[strip](t, s.URL+dashboard.API+"strip").Regions)
	source = other
	require.Equal(t, 10, shows[strip](t, s.URL+dashboard.API+"strip").Regions, "another leader's view is another")
}

func TestRegionAndEvents(t *testing.T) {
	f := newFake(10)
	f.regions[2].Down = []cluster.DownPeer{{Peer: f.regions[2].Meta.Peers[1], Seconds: 77}}
	s := serve(t, func() dashboard.Source { return f })
	r := shows[object](t, s.URL+dashboard.API+"region/3")
	without(t, r, object{"region": view.Region(f.regions[2])}, "region")
	require.Equal(t, "balance-region", r["operator"].(object)["desc"])
	require.Equal(t, "rule-checker: no store may take a replica", r["reason"])
	require.InDelta(t, float64(wall.UnixMilli()-60_000), r["since"], 0)

	events := shows[object](t, s.URL+dashboard.API+"events?limit=2")
	require.InDelta(t, float64(wall.UnixMilli()-3_600_000), events["term"], 0)
	require.Equal(t, []any{
		object{
			"id": 3.0, "kind": "regions-split", "count": 12.0, "first": float64(wall.UnixMilli()),
			"last": float64(wall.UnixMilli()), "region": 44.0, "text": "split off",
		},
		object{
			"id": 2.0, "kind": "store-down", "count": 1.0, "first": float64(wall.UnixMilli()),
			"last": float64(wall.UnixMilli()), "store": 4.0, "text": "is down",
		},
	}, events["events"])
}

// The recorder adds silent stores, the key space, lasting events, and changes of the health to the history.
func TestRecorder(t *testing.T) {
	f := newFake(10).idle()
	f.regions[5].Load.BytesWritten, f.regions[5].Load.Seconds = 6000, 60
	var r dashboard.Recorder
	r.Record(f)
	r.Record(f)
	f.overview.Wall, f.health = wall.Add(15*time.Second), api.Health{Level: api.Waits, Headline: "all is well"}
	r.Record(f)
	c := shows[history.Charts](t, serve(t, func() dashboard.Source { return f }).URL+dashboard.API+"history")
	require.Equal(t, []history.Lane{{Store: 4, States: "-----xxxxxxx"}}, c.Lanes)
	require.Equal(t, []uint64{0, 0, 0, 0, 0, 100, 0, 0, 0, 0}, c.Heat.Columns[c.Steps-1].Write)
	var kinds []string
	for _, e := range c.Events {
		kinds = append(kinds, e.Kind)
	}
	require.Equal(t, []string{"health-risk", "term-began", "store-down", "health-well"}, kinds)
}

// A region reports a burst up to a minute after its end. The heat map follows the stores' heartbeats, except
// for stores that list no regions, and for regions beyond the end of a list.
func TestHeatIsDrawnWhenItHappened(t *testing.T) {
	f := newFake(5).idle()
	for _, r := range f.regions[:3] { // stores 1, 2 and 3 lead them
		r.Load.BytesWritten, r.Load.Seconds = 6000, 60
	}
	for store, traffic := range map[uint64]*registration.Traffic{
		1: {}, 2: {Busiest: []registration.RegionRate{{ID: 5, Write: 900}}, Others: 30}, 3: nil,
	} {
		f.history.Add(history.Report{At: wall, Store: store, Activity: &registration.Activity{Traffic: traffic}})
	}
	new(dashboard.Recorder).Record(f)
	c := f.history.Charts(wall.Add(time.Minute), history.Query{From: wall.Add(-10 * time.Second), To: wall})
	require.Equal(t, []uint64{0, 30, 100, 0, 900}, c.Heat.Columns[0].Write)
}

// An outage is charted from its beginning, although the remaining store counts no failed request.
func TestAnOutageIsCharted(t *testing.T) {
	f := newFake(5)
	began := wall.Add(-30 * time.Second)
	for up := time.Duration(0); up <= 40*time.Second; up += 10 * time.Second {
		f.history.Add(history.Report{At: began.Add(up), Store: 1, Activity: &registration.Activity{Uptime: up}})
	}
	f.health = api.Health{Level: api.Unavailable, Unavailable: 5, Findings: []api.Finding{
		{Level: api.Unavailable, Since: wall.Add(-20 * time.Second)},
	}}
	new(dashboard.Recorder).Record(f)
	c := f.history.Charts(wall.Add(time.Minute), history.Query{From: began, To: wall})
	require.Equal(t, history.Series{5, 5, 5}, c.Series["unavailable"][1:])
	failed, err := c.Series["failed"].MarshalJSON()
	require.NoError(t, err)
	require.JSONEq(t, `[0,null,null,null]`, string(failed))
}

func TestWrongQuestions(t *testing.T) {
	f := newFake(10)
	s := serve(t, func() dashboard.Source { return f })
	for path, want := range map[string]string{
		"strip?buckets=1":         `400 "buckets \"1\" must be a number from 2 to 1000"`,
		"strip?buckets=1001":      `400 "buckets \"1001\" must be a number from 2 to 1000"`,
		"strip?start=xy":          `400 "start \"xy\" must be hexadecimal digits"`,
		"strip?end=abc":           `400 "end \"abc\" must be hexadecimal digits"`,
		"events?limit=0":          `400 "limit \"0\" must be a number from 1 to 1000"`,
		"history?minutes=1441":    `400 "minutes \"1441\" must be a number from 1 to 1440"`,
		"history?from=5&to=5":     `400 "from 5 must be before to 5"`,
		"history?store=-1":        `400 "store \"-1\" must be a number below 2^53"`,
		"locate":                  `400 "the key is empty"`,
		"locate?key=a&keyspace=x": `400 "keyspace \"x\" must be a number from 0 to 16777214"`,
		"region/x":                `400 "region \"x\" must be a number"`,
		"region/99":               `404 "region 99 is not known: it was merged into another, or never was"`,
	} {
		res, body := get(t, s.URL+dashboard.API+path)
		require.Equal(t, want, res.Status[:4]+strings.TrimSpace(body), path)
	}
}

type object = map[string]any
