//go:build e2e

package gateway

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func testCounters(t *testing.T, p pair) {
	a := p.a
	results := func(ops string, headers ...string) []string {
		return pairs(a.is(a.do("POST", "/atomic", `{"ops":[`+ops+`]}`, headers...), 200).Results)
	}
	require.Equal(t, []string{"cnt/a=-5"}, results(`{"op":"max","key":"cnt/a","by":"-5"}`))
	require.Equal(t, []string{"cnt/a=-5"}, results(`{"op":"min","key":"cnt/a","by":"3"}`))
	for range 2 {
		require.Equal(t, []string{"cnt/a=5", "cnt/a=2"},
			results(`{"op":"add","key":"cnt/a","by":"10"},{"op":"min","key":"cnt/a","by":"2"}`, "Idempotency-Key", "min"))
	}
	const add = `{"op":"add","key":"cnt/a","by":"1","ttl":"900s"}`
	require.Equal(t, []string{"cnt/a=3"}, results(add))
	require.Equal(t, []string{"cnt/a=4"}, results(strings.Replace(add, "900s", "9h", 1)))
	require.Len(t, a.get("/keys/cnt/a?ttl").header.Get("Shoal-TTL"), len("900"))
	a.is(a.do("POST", "/atomic", `{"ops":[`+add+`,{"op":"delete","key":"cnt/a"}]}`), 400, "invalid")
	a.is(a.do("POST", "/atomic", `{"read":{"at":"1"},"ops":[`+add+`]}`), 400, "invalid")
	a.is(a.do("DELETE", "/keys/cnt/a", ""), 204)
}

func testRanges(t *testing.T, p pair) {
	a := p.a
	a.is(a.do("POST", "/batch", ops(1000, `{"op":"put","key":"gone/a/%d","value":""}`)), 200)
	watching := a.watch("start=gone/b&end=gone/d")
	defer watching.close()
	a.put("gone/d", "1")
	a.put("gone/c", "")
	require.Equal(t, []string{"gone/c="}, pairs(watching.until(hasChanges).Changes))
	page := a.is(a.do("POST", "/scan?limit=1", `{"prefix":"gone/","start":"gone/b"}`), 200)
	next := a.is(a.do("POST", "/scan", `{"prefix":"gone/","cursor":"`+*page.Cursor+`"}`), 200)
	require.Equal(t, []string{"gone/c=", "gone/d=1"}, pairs(append(page.Rows, next.Rows...)))

	for _, body := range []string{``, `{}`, `{"prefix":""}`, `{"start":"gone/","until":"gone/b"}`} {
		a.is(a.do("POST", "/delete_range", body), 400, "invalid")
	}
	first := a.is(a.do("POST", "/delete_range", `{"prefix":"gone/","end":"gone/d"}`), 200)
	last := a.is(a.do("POST", "/delete_range", `{"prefix":"gone/","end":"gone/d","cursor":"`+*first.Cursor+`"}`), 200)
	require.JSONEq(t, `{"deleted":1,"cursor":null}`, last.body)
	require.Equal(t, []string{"gone/d=1"}, pairs(a.get("/scan?prefix=gone/").Rows))
	require.Equal(t, []string{"gone/c"}, pairs(watching.until(hasChanges).Changes))
}
