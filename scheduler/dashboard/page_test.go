//go:build e2e

package dashboard_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/tag"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/test/testkit/browser"
)

// wide is true if the page is wider than its window.
const wide = `document.documentElement.scrollWidth > document.documentElement.clientWidth`

func TestPageInABrowser(t *testing.T) {
	b := browser.New(t)
	var leads atomic.Bool
	leads.Store(true)
	f := newFake(3000)
	contended := []registration.ContendedKey{
		{Key: []byte("<b>stock</b>"), Region: 7, Waits: 4, Waited: time.Second}, {Redacted: true, Region: 8, Conflicts: 1},
	}
	contended[0].Range = new(keyrange.Prefix([]byte("<b>")))
	contended[0].Losers, contended[0].Winners = tag.Once([]byte("<i>checkout</i>")), tag.Once([]byte("restock"))
	f.history.Add(history.Report{At: wall, Store: 1, Activity: &registration.Activity{Contended: contended}})
	s := serve(t, func() dashboard.Source {
		if !leads.Load() {
			return nil
		}
		return f
	})
	for _, window := range []struct {
		width  int
		scheme string
	}{{1440, "dark"}, {360, "light"}} {
		b.Open(s.URL+"/dashboard", window.width, 800, window.scheme)
		b.Becomes(`document.querySelectorAll("#stores tbody tr").length === 4`)
		require.Equal(t, false, b.Eval(wide), "%d pixels are enough", window.width)
		require.Equal(t, "live", b.Eval(`document.getElementById("live").textContent`))
		require.Equal(t, "3000 regions available; 1 of 4 stores does not report · next: shoal ctl store",
			b.Eval(`document.querySelector("main").innerText.split("\n")[0]`), "the first line")
		require.Equal(t, 50.0, b.Eval(`document.querySelectorAll("#ended tbody tr").length`))
		require.Equal(t, 3.0, b.Eval(`document.querySelectorAll("#events li").length`))
		require.Equal(t, 1.0, b.Eval(`document.querySelectorAll("#feeds tbody tr").length`), "one watcher, three streams")
		require.Contains(t, b.Text("running"), "Move a replica from store 1 to store 2")
		require.Equal(t, "the transaction that locks order/17 / in region 7, begun 62 s ago",
			b.Eval(`document.querySelector("#feeds tbody").rows[0].cells[4].innerText.replace(/\s*\n\s*/, " / ")`))
		require.Equal(t, true, b.Eval(`document.getElementById("stores").innerText.includes("Down")`))
		require.Equal(t, true, b.Eval(`document.getElementById("ended").innerText.includes("<b>because</b>")`),
			"what others wrote is text")
		require.Equal(t, 8.0, b.Eval(`document.querySelectorAll("#hottest tbody tr").length`))
		require.Equal(t, true, b.Eval(`[...document.getElementById("strip").getContext("2d").getImageData(0, 0, 300, 10).data].some(c => c)`), "the strip is painted")
		require.Regexp(t, `(?s)<b>stock</b>.*scanned from <b> to <b\?.*<i>checkout</i>.*delayed by restock.*250 ms.*\(hidden\)`,
			b.Text("contention"))
		tryStrip(t, b)
		require.Equal(t, false, b.Eval(wide))
	}
	b.Quiet()

	leads.Store(false)
	b.Becomes(`document.getElementById("live").textContent === "cut off" && document.getElementById("alert").innerText.includes("not leader")`)
	require.Equal(t, "no scheduler leads · next: shoal ctl health", b.Eval(`document.getElementById("health").innerText`))
	leads.Store(true)
	b.Becomes(`document.getElementById("live").textContent === "live" && document.getElementById("alert").hidden`)
	b.Eval(`document.getElementById("pause").click()`)
	require.Equal(t, "paused", b.Eval(`document.getElementById("live").textContent`))
}

// The diagnosis does not wait for the history, and stays if that fails.
func TestDiagnosisNeedsNoHistory(t *testing.T) {
	b, f := browser.New(t), newFake(10)
	h := dashboard.New(func() dashboard.Source { return f })
	fail, letFail := context.WithCancel(t.Context())
	defer letFail()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != dashboard.API+"history" {
			h.ServeHTTP(w, r)
			return
		}
		<-fail.Done()
		http.Error(w, "the proxy gave up", http.StatusBadGateway)
	}))
	t.Cleanup(s.Close)
	b.Open(s.URL+"/dashboard", 1440, 800, "light")
	b.Becomes(`document.getElementById("health")?.textContent.includes("3000 regions available")`)
	letFail()
	b.Becomes(`$("live").textContent === "live" && $("stale").innerText.includes("the proxy gave up")`)
	require.Contains(t, b.Text("health"), "3000 regions available")
}

func TestOperatorsAndTroublesArePlain(t *testing.T) {
	b, f := browser.New(t), newFake(10)
	f.regions[6].Meta.Peers[0].StoreId = 4 // stores 4 and 5 are down
	f.regions[7].Meta.Peers[0].StoreId, f.regions[7].Meta.Peers[1].StoreId = 4, 5
	b.Open(serve(t, func() dashboard.Source { return f }).URL+"/dashboard", 1440, 800, "light")
	b.Becomes(`document.getElementById("live")?.textContent === "live" && strip?.buckets?.length === 10`)
	require.Equal(t, "move a replica from store 1 to store 2", b.Eval(`told("mv peer: store [1] to [2]")`))
	require.Equal(t, "move all replicas from stores 1, 2 to stores 4, 5", b.Eval(`told("mv peer: store [1 2] to [4 5]")`))
	require.Equal(t, "split at given keys", b.Eval(`told("split: region 7 use policy USEKEY")`))
	require.Contains(t, b.Text("tiles"), "room for 180 GiB", "three of four stores are up, each with 60 GiB")
	for kind, want := range map[string]string{
		"operator-done":   "2 changes by merge, the last in region 7",
		"operator-failed": "merge (2 times, the last in region 7)",
	} {
		require.Equal(t, want, b.Eval(fmt.Sprintf(`sentence({kind: %q, count: 2, region: 7, text: "merge"})`, kind)))
	}

	band := func(region int) any { // the colour below a region's piece of the strip
		return b.Eval(fmt.Sprintf(`draw(), g.getImageData(canvas.width * %d.5 / 10, canvas.height - 2, 1, 1).data.join()`, region))
	}
	healthy, oneDown, unavailable := band(5), band(6), band(7)
	require.NotEqual(t, healthy, oneDown)
	require.NotEqual(t, healthy, unavailable)
	require.NotEqual(t, oneDown, unavailable)
}

// tryStrip zooms into the strip and out again, with the keyboard and the mouse, and opens regions.
func tryStrip(t *testing.T, b *browser.Browser) {
	const key = `(name => document.getElementById("strip").dispatchEvent(new KeyboardEvent("keydown", { key: name })))`
	regions := func(n string) {
		b.Becomes(`document.getElementById("shown").textContent.startsWith("` + n + ` region")`)
	}
	regions("3000")
	b.Eval(key + `("End")`)
	b.Becomes(`document.getElementById("pickedTitle").textContent.includes("region") && document.getElementById("picked").innerText.includes("the last key")`)
	b.Eval(key + `("Home")`)
	b.Eval(key + `("Enter")`)
	b.Becomes(`!document.getElementById("out").hidden && strip.buckets.every(b => b.n === 1)`)
	b.Eval(key + `("ArrowRight")`)
	b.Eval(key + `("ArrowRight")`)
	b.Becomes(`document.getElementById("pickedTitle").textContent === "Region 3" && document.getElementById("picked").innerText.includes("no store may take a replica")`)
	b.Eval(`(c => { const r = c.getBoundingClientRect(); c.dispatchEvent(new MouseEvent("click", { clientX: r.left + 1, clientY: r.top + 5 })); })(document.getElementById("strip"))`)
	b.Becomes(`document.getElementById("pickedTitle").textContent === "Region 1"`)
	b.Eval(key + `("Escape")`)
	regions("3000")
	b.Eval(`document.querySelector("#running button").click()`)
	b.Becomes(`document.getElementById("pickedTitle").textContent === "Region 3"`)
	b.Eval(`document.querySelector("input[value=size]").click()`)
	require.Contains(t, b.Eval(`document.getElementById("most").textContent`), "MiB a region")
}
