//go:build e2e

package dashboard_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/test/testkit/browser"
	"github.com/shoal-kv/shoal/tuple"
)

// load opens a page, and waits until it has shown all answers.
func load(b *browser.Browser, url string, width int) {
	b.Open(url, width, 900, "light")
	b.Becomes(`document.getElementById("live")?.textContent === "live"`)
}

func open(t *testing.T, b *browser.Browser, f *fake, width int) {
	load(b, serve(t, func() dashboard.Source { return f }).URL+dashboard.Path, width)
}

func press(b *browser.Browser, id string, keys ...string) {
	for _, key := range keys {
		b.Eval(fmt.Sprintf(`$(%q).dispatchEvent(new KeyboardEvent("keydown", { key: %q }))`, id, key))
	}
}

// click gives an element the focus, as a user's click does, and clicks it.
func click(b *browser.Browser, selector string) {
	b.Eval(fmt.Sprintf(`(e => { e.focus(); e.click(); })(document.querySelector(%q))`, selector))
}

// says waits until an element contains a text, with exactly these spaces.
func says(b *browser.Browser, id, text string) {
	b.Becomes(fmt.Sprintf(`$(%q).innerText.includes(%q)`, id, text))
}

func lookUp(b *browser.Browser, key, answer string) {
	b.Eval(fmt.Sprintf(`$("key").value = %q, $("locate").requestSubmit()`, key))
	says(b, "located", answer)
}

// record lets the three running stores report, and records a sample as the scheduler does, 20 and 10 seconds
// ago and now. Store 1 has this activity.
func (f *fake) record(a registration.Activity) *fake {
	for step := range 3 {
		uptime := time.Duration(step) * 10 * time.Second
		f.overview.Wall = wall.Add(uptime - 20*time.Second)
		idle := registration.Activity{Traffic: new(registration.Traffic)}
		for i, own := range []registration.Activity{a, idle, idle} {
			own.Uptime, own.CPU, own.Disk = uptime, time.Duration(step)*own.CPU, a.Disk
			f.history.Add(history.Report{At: f.overview.Wall, Store: uint64(i + 1), Activity: &own})
		}
		new(dashboard.Recorder).Record(f)
	}
	return f
}

func TestTheKeySpace(t *testing.T) {
	b := browser.New(t)
	for _, try := range []func(*testing.T, *browser.Browser){
		tryLookups, tryKeyspaces, tryHotKeys, tryOneRate, tryThePast, tryZoomsAndReloads, tryAPhone, tryAMonitor,
	} {
		try(t, b)
	}
}

func tryLookups(t *testing.T, b *browser.Browser) {
	order := encoded(string(tuple.Pack("order", 65)))
	f := newFake(5).divide(registration.TxnData, order, encoded("a  b"), encoded("größe"+markup), encoded("z"))
	f.overview.Running[0].Brief = fmt.Sprintf("split at %X, not 0011223344556677889900", order)
	open(t, b, f, 1440)
	says(b, "running", `Split at '\("order",65)', not 0011223344556677889900`)
	require.Equal(t, true, b.Eval(`$("keyIn").hidden`))
	lookUp(b, `\("order", 66)`, "The key is in region 2; store 2 at 10.0.0.2:20160 leads it.")
	says(b, "picked", `\("order",65)`)
	says(b, "picked", `a \x20b`)
	require.Equal(t, 1.0, b.Eval(`at`), "the strip marks the region")
	lookUp(b, `\("order",64)`, "region 1;")
	lookUp(b, "a  b", "region 3;")
	says(b, "picked", "größe"+markup)
	lookUp(b, "a  a", "region 2;")
	lookUp(b, "größer", "region 4; no store is known to lead it")
	lookUp(b, `("order",65)`, `It is read as text; the tuple is written '\("order",65)'`)
	b.Quiet() // the browser complains about the following refusal
	lookUp(b, `\(`+markup, "malformed tuple")
	require.Equal(t, 0.0, b.Eval(`document.images.length`))
}

func tryKeyspaces(t *testing.T, b *browser.Browser) {
	f := newFake(4).divide(registration.KeyspaceData, encoded("r\x00\x00\x01"), encoded("x\x00\x00\x01"), encoded("x\x00\x00\x01m"))
	f.tables.Keyspaces, f.overview.KeyspaceNames = []api.Keyspace{{ID: 1, Name: "shop"}}, map[uint32]string{1: "shop"}
	open(t, b, f, 1440)
	require.Equal(t, "shop", b.Eval(`$("keyIn").selectedOptions[0].text`))
	for i, want := range []string{"region 3;", "region 2;", "region 1;"} { // transactions, raw keys, no keyspace
		b.Eval(fmt.Sprintf(`$("keyIn").selectedIndex = %d`, i))
		lookUp(b, "a", want)
	}
	says(b, "hottest", "shop: (first transactional key)")
	says(b, "hottest", "shop: m")
}

func tryHotKeys(t *testing.T, b *browser.Browser) {
	f := newFake(4)
	f.regions = f.regions[:1]
	f.regions[0].Meta.EndKey = nil
	open(t, b, f.record(registration.Activity{
		Traffic: &registration.Traffic{Busiest: []registration.RegionRate{{ID: 1, Read: 4000}}},
		Prefixes: []registration.PrefixRate{
			{Keyspace: usage.NoKeyspace, Prefix: tuple.Pack("stock", 7), Reads: 300, Processors: 3},
			{Keyspace: usage.NoKeyspace, Reads: 100, Processors: 1},
		},
	}), 1440)
	require.Regexp(t, `\\\("stock",7\) 75 % 300/s .* \(various\) 25 % 100/s`, b.Text("prefixes"))
	require.Regexp(t, `The busiest keys now begin with \\\("stock",7\)$`, b.Text("heatAt"))
}

// The load has moved from region 2, whose average and last report are still high, to region 4.
func tryOneRate(t *testing.T, b *browser.Browser) {
	f := newFake(5)
	f.regions[1].Flow.Read.Bytes, f.regions[1].Load.BytesRead = 1<<20, 1<<20
	f.regions[3].Leader = f.regions[3].Meta.Peers[0]
	traffic := &registration.Traffic{Busiest: []registration.RegionRate{{ID: 4, Read: 75 << 10}}}
	open(t, b, f.record(registration.Activity{Traffic: traffic}), 1440)
	require.Equal(t, "Hottest: from k0000003 to k0000004: reads 75 KiB/s, writes 0 B/s", b.Text("heatAt"))
	require.Regexp(t, "Size 4 k0000003 store 1 75 KiB/s 0 B/s 90 MiB$", b.Text("hottest"))
	require.Equal(t, "75 KiB/s in one region", b.Text("most"))
	click(b, "#hottest button")
	says(b, "picked", "75 KiB/s")
}

// A region was split into three, and had less traffic than its neighbour for each of these rows.
func tryThePast(t *testing.T, b *browser.Browser) {
	f := newFake(5).record(registration.Activity{})
	f.history.Sample(wall.Add(-10*time.Minute), []history.Range{{Read: 900}, {Start: "k0000003", Read: 400}, {Start: "k0000004"}})
	open(t, b, f, 1440)
	press(b, "plots", "Home")
	require.Equal(t, "Hottest: from the first key to k0000003: reads 900 B/s, writes 0 B/s", b.Text("heatAt"))
	press(b, "plots", "ArrowDown", "ArrowDown")
	require.Equal(t, "From the first key to k0000003: reads 900 B/s, writes 0 B/s", b.Text("heatAt"))
}

func tryZoomsAndReloads(t *testing.T, b *browser.Browser) {
	open(t, b, newFake(318).record(registration.Activity{}), 800)
	press(b, "strip", "Home", "ArrowRight", "Enter")
	says(b, "pickedTitle", "Region 3")
	press(b, "strip", "Escape")
	says(b, "pickedTitle", "2 regions")
	click(b, "#picked button")
	says(b, "shown", "2 regions here")
	require.Equal(t, "strip", b.Eval(`document.activeElement.id`))
	click(b, "#out")
	says(b, "shown", "318 regions here")
	require.Equal(t, "strip", b.Eval(`document.activeElement.id`))

	press(b, "plots", "Enter")
	b.Becomes(`!$("unzoom").hidden`)
	click(b, "#unzoom")
	b.Becomes(`$("unzoom").hidden`)
	require.Equal(t, "plots", b.Eval(`document.activeElement.id`))

	click(b, "[name=heat][value=write]")
	click(b, "[name=by][value=size]")
	load(b, b.Eval(`location.href`).(string), 800)
	require.Equal(t, []any{"60", "write", "size"}, b.Eval(`[...document.querySelectorAll("input:checked")].map(e => e.value)`))
	require.Contains(t, b.Text("most"), "a region")
}

func tryAPhone(t *testing.T, b *browser.Browser) {
	var boundaries []string
	for i := 1; i < 60; i++ {
		boundaries = append(boundaries, fmt.Sprintf("user/profile/%06d/name", i))
	}
	traffic := &registration.Traffic{Busiest: []registration.RegionRate{{ID: 44, Read: 1 << 20}}}
	f := newFake(60).divide(registration.RawData, boundaries...)
	open(t, b, f.record(registration.Activity{Traffic: traffic}), 360)
	labels := b.Eval(`plots.get($("heat")).axes[1]._values`).([]any)
	require.Contains(t, labels, "…e/000043/name", "the hot row")
	require.Equal(t, float64(len(labels)), b.Eval(`new Set(plots.get($("heat")).axes[1]._values).size`), labels)
	require.Empty(t, b.Eval(`[...document.querySelectorAll("button")]
		.filter(e => e.offsetWidth && Math.min(e.offsetWidth, e.offsetHeight) < 32).map(e => e.textContent)`), "too small")
	require.Equal(t, false, b.Eval(wide))
}

func tryAMonitor(t *testing.T, b *browser.Browser) {
	_, ops := guarded(t, scene{stores: 3, regions: 1000}.fake())
	load(b, ops+dashboard.Path, 1440)
	press(b, "strip", "End", "ArrowLeft", "Enter")
	says(b, "picked", "(hidden)")
	require.NotContains(t, b.Text("picked"), "one by one")
	require.Contains(t, b.Text("prefixes"), "(hidden) shop 100 %")
	require.Regexp(t, `^Hottest: from \(hidden\) to \(hidden\): [^:]*/s$`, b.Text("heatAt"))
	lookUp(b, "a", "admin")
	require.NotRegexp(t, `\d{6}<img|cart/|stock/|\(hex\)|Pz8`, b.Eval(`document.body.innerText`))
	require.Equal(t, "live", b.Text("live"))
}
