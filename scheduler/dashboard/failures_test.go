//go:build e2e

package dashboard_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/test/testkit/browser"
)

// killed returns three stores, of which store 2 was last heard some time ago. Each region's leader has
// reported another time for its replica there. An empty finding means that the cluster is well.
func killed(silence time.Duration, finding string) *fake {
	f := newFake(5)
	f.overview.Stores, f.health = f.overview.Stores[:3], api.Health{Level: api.Well, Headline: "3 stores up"}
	s := &f.overview.Stores[1]
	s.Heard = now.Add(-silence)
	s.Form = formOf(s.Store, 5)
	if finding == "" {
		return f
	}
	for i, r := range f.regions {
		r.Down = []cluster.DownPeer{{Peer: r.Meta.Peers[1], Seconds: uint64(5 + 4*i)}}
	}
	f.health = api.Health{Level: api.Risk, Headline: "5 under-replicated; " + finding, Findings: []api.Finding{
		{Text: "5 under-replicated", Do: "look"},
		{Text: finding, Do: "start store 2 again", Missing: []uint64{2}, Since: wall.Add(-silence)},
	}}
	return f.record(registration.Activity{})
}

func TestStoresAndTime(t *testing.T) {
	b := browser.New(t)
	for _, try := range []func(*testing.T, *browser.Browser){tryAKilledStore, tryAHiddenTab, tryResources, tryADay} {
		try(t, b)
	}
	b.Quiet()
}

func tryAKilledStore(t *testing.T, b *browser.Browser) {
	var source atomic.Pointer[fake]
	source.Store(killed(0, ""))
	load(b, serve(t, func() dashboard.Source { return source.Load() }).URL+dashboard.Path, 1440)
	require.Contains(t, b.Text("tiles"), "3 up all of them")
	require.Regexp(t, "^Shoal", b.Eval(`document.title`))
	become := func(f *fake, tile string) {
		source.Store(f)
		b.Eval(`asked.at = 0, poll()`)
		says(b, "tiles", tile)
	}

	const early, late = "store 2 at 10.0.0.2:20160 does not answer", "store 2 at 10.0.0.2:20160 does not report"
	become(killed(8*time.Second, early), "1 unreachable")
	require.Equal(t, "5 under-replicated; "+early+" · start store 2 again", b.Text("health"))
	require.Equal(t, "⚠ "+early, b.Eval(`document.title`))
	require.Regexp(t, "Heard Store 2 .* Unreachable", b.Text("stores"))

	become(killed(53*time.Second, late), "1 disconnected")
	says(b, "stores", "53 s ago")
	says(b, "happened", "Store 2 has been silent for 53 s")
	for id := 1; id <= 3; id++ {
		b.Eval(fmt.Sprintf(`showRegion(%d)`, id))
		says(b, "pickedTitle", fmt.Sprint("Region ", id))
		require.Contains(t, b.Text("picked"), "Disconnected, silent for 53 s")
	}

	become(killed(7*24*time.Hour, late), "1 down")
	says(b, "picked", "store 2, Down, silent for 7 d")
	require.Contains(t, b.Text("tiles"), "60 GiB room for 120 GiB")
	require.Regexp(t, `Down .* – – – 7 d ago`, b.Text("stores"))
	require.Regexp(t, `since Nov 0[78] \d\d:\d\d:`, b.Text("findings"), "the same weekday, but not today")
}

func tryAHiddenTab(t *testing.T, b *browser.Browser) {
	var source atomic.Pointer[fake]
	source.Store(killed(0, ""))
	load(b, serve(t, func() dashboard.Source { return source.Load() }).URL+dashboard.Path, 1440)
	b.Eval(`Object.defineProperty(document, "hidden", { value: true }), document.dispatchEvent(new Event("visibilitychange"))`)
	source.Store(killed(time.Minute, "store 2 does not report"))
	b.Becomes(`document.title === "⚠ store 2 does not report"`)
}

func tryResources(t *testing.T, b *browser.Browser) {
	open(t, b, killed(0, "").record(registration.Activity{CPU: 15 * time.Second, Disk: 7}), 1440)
	require.Contains(t, b.Text("tiles"), "room for 60 GiB", "three stores share the disk")
	require.Regexp(t, "Store 1 .* left 150 % .* Store 2 .* left 0 %", b.Text("stores"))
}

// The fake's time is 00:13 on a Wednesday in Athens. Store 2 was silent for an hour on Tuesday morning.
func tryADay(t *testing.T, b *browser.Browser) {
	f := killed(0, "")
	for ago := history.Span; ago >= 0; ago -= time.Minute {
		at, a := wall.Add(-ago), registration.Activity{Uptime: history.Span - ago}
		a.Reads[3] = uint64(100 * a.Uptime.Seconds())
		f.history.Add(history.Report{At: at, Store: 1, Activity: &a})
		f.history.Sample(at, []history.Range{{Read: 1 << 10}, {Start: "m"}})
		if ago > 15*time.Hour && ago <= 16*time.Hour {
			f.history.Silent(2, at.Add(-time.Minute), at)
		}
	}
	b.InZone("Europe/Athens")
	open(t, b, f, 1440)
	for _, tc := range []struct{ minutes, first string }{
		{"360", "Tue 18:13:00 · steps of 60 s"}, {"1440", "Tue 00:10:00 · steps of 5 min"},
	} {
		click(b, "[name=minutes][value='"+tc.minutes+"']")
		says(b, "moment", tc.first[len("Tue 00:00:00"):])
		press(b, "plots", "Home")
		require.Equal(t, tc.first, b.Text("moment"))
		require.Regexp(t, "Requests reads ?100/s", b.Text("charts"))
		require.Contains(t, b.Text("heatAt"), "to m: reads 1.0 KiB/s")
		press(b, "plots", "Escape")
	}
	require.Regexp(t, `Tue 08:10:00 ?Store 2 was silent for 65 min`, b.Text("happened"))
	click(b, "[name=minutes][value='60']")
	b.Becomes(`plots.get($("lanes")).axes[0]._values.join(" ").match(/23:5\d Wed 00:/)`)

	require.Regexp(t, "^00:13:20", b.Text("events"))
	require.Equal(t, "Wed 00:13:20", b.Eval(`now += DAY, showEvents(), $("events").querySelector("time").textContent`),
		"a page that is open at midnight")
}
