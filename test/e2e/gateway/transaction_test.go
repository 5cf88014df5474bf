//go:build e2e

package gateway

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestTransactionsOverSeveralRequests runs each case within one region, and across two.
func TestTransactionsOverSeveralRequests(t *testing.T) {
	t.Parallel()
	c := small(t, "")
	gateways := []server{start(t, c), start(t, c)}
	gateways[0].api(t).put("first", "1")
	c.Split("two/m")
	for _, prefix := range []string{"one/", "two/"} {
		t.Run("reads "+prefix, func(t *testing.T) { testChangedReads(t, gateways[0].api(t), prefix) })
		t.Run("copies "+prefix, func(t *testing.T) { testCopies(t, gateways[0].api(t), gateways[1].api(t), prefix) })
	}
	t.Run("refusals", func(t *testing.T) { testRefusedCopies(t, gateways[0].api(t)) })
	t.Run("mistakes", func(t *testing.T) { testWrongCommits(t, gateways[0].api(t)) })
}

// commit sends a body in which ~ stands for a prefix of keys.
func (a api) commit(prefix, format string, args ...any) answer {
	return a.do("POST", "/atomic", strings.ReplaceAll(fmt.Sprintf(format, args...), "~", prefix))
}

func (a api) begin() (id, at string) {
	h := a.is(a.do("POST", "/begin", ""), 200).header
	return h.Get("Shoal-Transaction"), h.Get("Shoal-Timestamp")
}

func testChangedReads(t *testing.T, a api, p string) {
	const body = `{"read":{"at":%q,%s},"ops":[{"op":"put","key":"~a","value":"1"}]}`
	for read, key := range map[string]string{
		`"keys":["~x"]`: "x", `"keys":["~a"]`: "a", `"ranges":[{"prefix":"~y/"}]`: "y/new", `"ranges":[{"start":"~z"}]`: "z",
	} {
		_, at := a.begin()
		a.put(p+key, "other")
		require.Contains(t, a.is(a.commit(p, body, at, read), 412, "changed").body, `"key":"`+p+key+`"`)
		require.NotEqual(t, "1", a.get("/keys/"+p+"a").body)

		// Neither a key that is only written, nor a receipt in the range, is a changed read.
		_, at = a.begin()
		a.put(p+"b", "other", "Idempotency-Key", at)
		a.is(a.commit(p, strings.Replace(body, "~a", "~b", 1), at, read), 200)
	}
}

func testCopies(t *testing.T, a, b api, p string) {
	const body = `{"transaction":%q,"read":{"keys":["~read"]},
		"ops":[{"op":"add","key":"~c","by":"1"},{"op":"add","key":"~w","by":"1"}]}`
	sum := 0
	for range 10 {
		id := a.is(a.get("/keys/"+p+"read?begin"), 404, "not_found").header.Get("Shoal-Transaction")
		answers := make([]answer, 4)
		together(len(answers), func(i int) { answers[i] = []api{a, b}[i%2].commit(p, body, id) })
		a.put(p+"read", "changed")
		a.is(a.do("DELETE", "/keys/"+p+"read", ""), 204)
		last := b.commit(p, body, id)
		for _, got := range answers {
			assert.Equal(t, last.Timestamp, got.Timestamp, got.body)
			assert.Equal(t, last.status != 200, strings.Contains(got.body, `"rolled_back":true`), got.body)
		}
		if last.status == 200 {
			sum++
		}
	}
	require.NotZero(t, sum)
	require.Equal(t, []string{fmt.Sprint(sum), fmt.Sprint(sum)}, []string{a.get("/keys/" + p + "c").body, a.get("/keys/" + p + "w").body})

	// Additions that have read nothing have no conflict within a region.
	const add = `{"transaction":%q,"ops":[{"op":"add","key":"~c","by":"1"}]}`
	first, _ := a.begin()
	second, _ := a.begin()
	a.is(a.commit(p, add, second), 200)
	a.is(a.commit(p, add, first), 200)
	a.is(a.commit(p, add, second), 200)
	require.Equal(t, fmt.Sprint(sum+2), a.get("/keys/"+p+"c").body)
}

func testRefusedCopies(t *testing.T, a api) {
	// A refusal is final, also if its cause goes away.
	const add = `{"transaction":%q,"ops":[{"op":"add","key":"text","by":"1"}]}`
	a.put("text", "no number")
	id, _ := a.begin()
	require.Contains(t, a.is(a.commit("", add, id), 409, "not_integer").body, `"rolled_back":true`)
	a.put("text", "1")
	require.Contains(t, a.commit("", add, id).body, `"rolled_back":true`)
	require.Equal(t, "1", a.get("/keys/text").body)

	id, _ = a.begin()
	const checked = `{"transaction":%q,"checks":[{"key":"text","value":"2"}],"ops":[{"op":"delete","key":"text"}]}`
	require.Contains(t, a.is(a.commit("", checked, id), 412, "check_failed").body, `"rolled_back":true`)

	// A success is final, also if its lease ends. The second key is above the rows of leases.
	for _, key := range []string{"bGVhc2Vk", "////"} {
		const leased = `{"transaction":%q,"ops":[{"op":"put","key":%q,"value":"dg==","lease":%q,"encoding":"base64"}]}`
		lease := a.is(a.do("POST", "/leases", `{"ttl":"60s"}`), 200).ID
		id, _ = a.begin()
		committed := a.is(a.commit("", leased, id, key, lease), 200)
		a.is(a.do("DELETE", "/leases/"+lease, ""), 204)
		require.Equal(t, committed.body, a.commit("", leased, id, key, lease).body)
		a.is(a.get("/keys?encoding=base64&key="+key), 404, "not_found")
		id, _ = a.begin()
		require.Contains(t, a.is(a.commit("", leased, id, key, lease), 404, "not_found").body, `"rolled_back":true`)
	}
}

func testWrongCommits(t *testing.T, a api) {
	id, at := a.begin()
	const put = `{"op":"put","key":"k","value":"v"}`
	for body, want := range map[string]string{
		`{"transaction":"AT","ops":[PUT]}`:                       "Shoal-Transaction",
		`{"transaction":"ID","read":{"at":"AT"},"ops":[PUT]}`:    "either transaction or read.at",
		`{"read":{"keys":["k"]},"ops":[PUT]}`:                    "either transaction or read.at",
		`{"read":{"at":"9AT"},"ops":[PUT]}`:                      "in the future",
		`{"read":{"at":"AT","keys":[1]},"ops":[PUT]}`:            "read.keys[0]",
		`{"read":{"at":"AT","ranges":[{"to":"k"}]},"ops":[PUT]}`: "unknown field",
		`{"transaction":"ID","ops":[PUT,PUT]}`:                   "each key once",
		`{"transaction":"ID","ops":[{"op":"get","key":"k"}]}`:    "must write",
	} {
		body = strings.NewReplacer("ID", id, "AT", at, "PUT", put).Replace(body)
		require.Contains(t, a.is(a.do("POST", "/atomic", body), 400, "invalid").Error, want)
	}
	body := `{"transaction":"` + id + `","ops":[` + put + `]}`
	a.is(a.do("POST", "/atomic", body, "Idempotency-Key", "1"), 400, "invalid")
	a.is(a.do("POST", "/batch", body), 400, "invalid")
	a.is(a.get("/keys/k?begin&at="+at), 400, "invalid")
	a.is(a.get("/keys/k"), 404, "not_found")
}
