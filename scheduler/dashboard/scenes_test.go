//go:build e2e

package dashboard_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/test/testkit/browser"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// markup is in keys and names, and must stay text.
const markup = "<img src=x>"

// scene is a cluster with an hour of history. In a sick one, store 2 is slow for five minutes and then silent
// for the last ten, and store 3 runs an earlier release.
type scene struct {
	stores, regions int
	sick            bool
}

const slowFrom, silentFrom = -15 * time.Minute, -10 * time.Minute

func (s scene) fake() *fake {
	f := newFake(s.regions)
	f.overview.Data, f.overview.Stores = registration.KeyspaceData, nil
	f.health = api.Health{Level: api.Well, Headline: fmt.Sprintf("%d regions available; %d stores up", s.regions, s.stores)}
	f.tables.Keyspaces = []api.Keyspace{{ID: 1, Name: "shop", State: api.KeyspaceEnabled}}
	f.overview.KeyspaceNames = map[uint32]string{1: "shop"}
	f.tables.Keyspaces[0].Usage.Size, f.tables.Keyspaces[0].Limits.Space = 20<<30, 50<<30
	f.tables.Schedulers = []api.MemberHealth{{Name: "scheduler-1", Health: !s.sick}}
	f.events = f.events[:1]
	for i, r := range f.regions[1:] {
		r.Meta.StartKey = keys.EncodeBytes(nil, fmt.Appendf(nil, "r\x00\x00\x01%06d%s", i, markup))
		f.regions[i].Meta.EndKey = r.Meta.StartKey
	}
	pic := cluster.New()
	for id := uint64(1); id <= uint64(s.stores); id++ {
		pic.PutStore(&metapb.Store{Id: id, Address: fmt.Sprintf("10.0.0.%d:20160", id)}, now.Add(-time.Hour))
		heard := now
		if s.sick && id == 2 {
			heard = now.Add(silentFrom)
		}
		pic.HearStore(id, cluster.StoreStats{Capacity: 100 << 30, Available: 60 << 30, UsedSize: 30 << 30}, heard, wall)
		f.overview.Stores = append(f.overview.Stores,
			dashboard.Store{Store: pic.Store(id), Form: formOf(pic.Store(id), 3*s.regions/s.stores)})
		s.report(&f.history, id)
	}
	s.sample(f)
	if s.sick {
		for t := silentFrom; t <= 0; t += 10 * time.Second {
			f.history.Unavailable(3, wall.Add(silentFrom), wall.Add(t))
		}
		at := wall.Add(silentFrom).UnixMilli()
		f.history.Note(history.Event{Kind: "store-disconnected", First: at, Last: at, Store: 2, Text: "is silent"})
		f.health = api.Health{Level: api.Risk, Headline: "1 store does not report", Next: "shoal ctl store", Findings: []api.Finding{
			{Text: "store 2 does not report", Since: wall.Add(silentFrom), Do: "start it, or `shoal ctl store delete 2`"},
		}}
		f.health.Backups = []api.Backup{{
			BackupReport: api.BackupReport{Destination: "s3://b/" + markup, Backup: 1, IntervalSeconds: 3600},
			AgeSeconds:   3 * 3600, Overdue: true,
		}}
	}
	return f
}

func (s scene) report(h *history.History, id uint64) {
	random := rand.New(rand.NewPCG(id, 0))
	var total registration.Activity
	for t := -time.Hour; t <= 0; t += 10 * time.Second {
		slow := 0
		switch {
		case s.sick && id == 2 && t > silentFrom:
			h.Silent(id, wall.Add(t-10*time.Second), wall.Add(t))
			continue
		case s.sick && id == 2 && t > slowFrom:
			slow, total.Retried = 7, total.Retried+random.Uint64N(300)
			total.Slow = []registration.SlowRequest{{
				Client: usage.Client{Certificate: markup, Keyspace: 1}, Ended: total.Uptime + time.Second,
				Took: time.Second + time.Duration(random.Int64N(1e9)), Method: "raw_put", Region: 7, Cause: "syncing",
			}}
		}
		load := 1 + math.Sin(t.Minutes()/7)/3 + random.Float64()/10
		for i, share := range []float64{5000, 3000, 400 * load, 60 * load} {
			total.Reads[2+i] += uint64(3 * load * share)
			total.Writes[5+i+slow] += uint64(load * share)
			total.Syncs[6+i+slow] += uint64(share)
		}
		total.Uptime += 10 * time.Second
		total.CPU += time.Duration(load * float64(4*time.Second))
		total.Conflicts += random.Uint64N(20)
		total.Memory = 2<<30 + id<<24 + random.Uint64N(1<<27)
		total.Clients = []registration.ClientRate{
			{Client: usage.Client{Certificate: markup, Keyspace: 1}, Reads: 2500, Writes: 800, Processors: 0.3},
		}
		total.Prefixes = []registration.PrefixRate{{Keyspace: 1, Prefix: []byte("cart/" + markup), Reads: 400, Processors: 0.1}}
		total.Contended = []registration.ContendedKey{
			{Keyspace: 1, Key: []byte("stock/" + markup), Region: 7, Conflicts: 3, Waits: 20, Waited: 5 * time.Second},
		}
		a, r := total, history.Report{At: wall.Add(t), Store: id, Disk: 30 << 30}
		if !s.sick || id != 3 {
			r.Activity = &a
		}
		h.Add(r)
	}
}

// sample records a hot spot that moves through the keys.
func (s scene) sample(f *fake) {
	rows := min(s.regions, history.MaxRanges)
	for t := -time.Hour; t <= 0; t += 10 * time.Second {
		ranges := make([]history.Range, rows)
		for i := range ranges {
			distance := float64(i)/float64(rows) + t.Hours()
			ranges[i] = history.Range{
				Start: string(f.regions[i*s.regions/rows].Meta.StartKey), Read: float32(i * i % 7 << 13),
				Write: float32(4e6 * math.Exp(-900*distance*distance)), Unavailable: s.sick && i == 5 && t > silentFrom,
			}
		}
		f.history.Sample(wall.Add(t), ranges)
	}
}

// show opens the page of a source, wide and at 400 pixels. With -shots, it saves pictures. It returns the
// median of the milliseconds until the page was ready.
func show(t *testing.T, b *browser.Browser, name string, f *fake) float64 {
	var times []float64
	url := serve(t, func() dashboard.Source { return f }).URL + "/dashboard"
	for _, w := range []struct {
		width        int
		scheme, view string
	}{{400, "light", "cluster"}, {1440, "dark", "stores"}, {1440, "light", "cluster"}} {
		b.Open(url+"#view="+w.view, w.width, 900, w.scheme)
		b.Becomes(`document.getElementById("live")?.textContent === "live"`)
		ready := b.Eval(`performance.now()`).(float64)
		times = append(times, ready)
		all, scripts, layout := b.Busy()
		t.Logf("%s at %d pixels is ready after at most %.0f ms; CPU %v (scripts %v, layout %v)",
			name, w.width, ready, all, scripts, layout)
		require.Equal(t, false, b.Eval(wide))
		require.Equal(t, 0.0, b.Eval(`document.images.length`), "keys and names stay text")
		if *shotsDir != "" {
			b.Shoot(filepath.Join(*shotsDir, fmt.Sprintf("%s-%d-%s.png", name, w.width, w.scheme)))
		}
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// heatCells describes three pixels of the sick scene's heat map: the hot spot in the middle of the hour, a
// row far from it, and the unavailable row at the end.
const heatCells = `[[180, 48], [180, 7], [355, 5]].map(([step, row]) => {
	const u = plots.get($("heat")), x = u.valToPos(timeOf(step + .5), "x", true), y = u.valToPos(row + .5, "y", true);
	const copy = new OffscreenCanvas(1, 1).getContext("2d"); // repeated reads of one canvas cause a warning
	copy.drawImage(u.ctx.canvas, Math.floor(x), Math.floor(y), 1, 1, 0, 0, 1, 1);
	const [red, green] = copy.getImageData(0, 0, 1, 1).data;
	return green > 200 ? "cold" : red > 200 ? "unavailable" : green > 0 && green < 60 ? "hot" : "other";
})`

func TestScenes(t *testing.T) {
	b := browser.New(t)
	show(t, b, "empty", &fake{
		overview: dashboard.Overview{Now: now, Wall: wall, Leader: "one", Members: []dashboard.Member{{Name: "one"}}},
		health:   api.Health{Level: api.Unavailable, Headline: "no store has joined yet", Next: "shoal store --help"},
	})
	require.Contains(t, b.Text("history"), "The charts begin")

	if ready := show(t, b, "large", scene{stores: 100, regions: 100_000, sick: true}.fake()); size.Full() {
		require.Less(t, ready, 1000.0, "milliseconds until the page is ready")
	}
	require.Contains(t, b.Text("laneKeys"), "the 8 of 100 stores")
	require.Contains(t, b.Text("happened"), "Store 2 has been silent")
	require.Regexp(t, "Heard Store 2 .* Store 20 [^S]*$", b.Text("stores"), "the sick store, and then 19 others")
	b.Eval(`$("allStores").click()`)
	b.Becomes(`$("stores").tBodies[0].rows.length === 100`)

	show(t, b, "healthy", scene{stores: 3, regions: 40}.fake())
	require.Empty(t, b.Text("happened"))
	require.Contains(t, b.Text("heatAt"), "Hottest: from the first key to shop: 000000"+markup)

	show(t, b, "sick", scene{stores: 5, regions: 300, sick: true}.fake())
	require.Regexp(t, "Store 2 has been silent for 10 min.*Store 2 was slow for 5 min", b.Text("happened"))
	require.Contains(t, b.Text("happened"), "3 regions have been unavailable for 10 min")
	require.Regexp(t, "Errors · outage .*failed ?unknown", b.Text("charts"))
	require.Contains(t, b.Text("uncounted"), "Store 3 ran an earlier release")
	require.Contains(t, b.Text("slow"), "syncing raw_put Store 2 region 7 "+markup+" shop")
	require.Contains(t, b.Text("clients"), markup+" shop 100 % 7.5k/s")
	require.Contains(t, b.Text("schedulers"), "scheduler-1 Does not answer")
	require.Contains(t, b.Text("keyspaces"), "shop Enabled 20 GiB of 50 GiB")
	require.Contains(t, b.Text("backups"), markup+" 3 h ago overdue: every 60 min")
	require.Equal(t, []any{"hot", "cold", "unavailable"}, b.Eval(heatCells))
	tryCharts(t, b)
	b.Quiet()
}

// tryCharts moves the cursor to the failure and zooms with the keyboard, and chooses a store and a range.
func tryCharts(t *testing.T, b *browser.Browser) {
	press := func(key string, times int) {
		for range times {
			b.Eval(`$("plots").dispatchEvent(new KeyboardEvent("keydown", { key: "` + key + `" }))`)
		}
	}
	press("PageUp", 6)
	require.Contains(t, b.Text("happened"), "Store 2 is silent")
	require.Regexp(t, `Write latency p50 ?[\d.]+ ms p99 ?\d\d\d ms`, b.Text("charts"))
	require.Equal(t, 11.0, b.Eval(`[...plots.values()].filter(u => u.cursor.left > 0).length`), "one cursor for all")
	press("Enter", 1)
	b.Becomes(`past.steps < 100 && !$("unzoom").hidden && location.hash.includes("from=")`)
	press("Escape", 1)
	b.Becomes(`past.steps > 300`)
	b.Eval(`[...document.querySelectorAll("#stores button")].find(b => b.textContent === "Store 3").click()`)
	b.Becomes(`past.stores === 1`)
	require.Regexp(t, `Requests reads ?– writes ?– .* Disk used ?30 GiB`, b.Text("charts"), "missing is not zero")
	b.Eval(`document.querySelector("input[value='15']").click()`)
	b.Becomes(`past.steps <= 91`)
}
