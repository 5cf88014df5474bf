//go:build e2e

package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// The requests of a consumer go to either gateway.
func testConsumers(t *testing.T, p pair) {
	take := func(headers ...string) answer {
		return p.a.is(p.a.do("POST", "/consumers/mailer", "", headers...), 200)
	}
	poll := func(cursor, wait string) answer {
		return p.b.get("/watch?prefix=mails/&old&wait=" + wait + "&cursor=" + cursor)
	}
	ack := func(e answer) answer {
		return p.a.do("POST", "/atomic", fmt.Sprintf(`{"acks":[%q],"ops":[{"op":"add","key":"mailed","by":"1"}]}`, *e.Cursor))
	}
	// due makes the next event report the position, as it does after 30 seconds.
	due := func(e answer) string {
		at, err := kvclient.ParseCursor(*e.Cursor)
		require.NoError(t, err)
		at.Reported = 1
		return at.String()
	}
	p.a.put("mails/1", "old")
	first := take("Idempotency-Key", "one")
	take("Idempotency-Key", "one") // a late copy fences nobody
	p.a.put("mails/1", "new")
	event := p.b.is(poll(*first.Cursor, "1m"), 200)
	require.Contains(t, event.body, `"old":"old","timestamp":"`+*event.Changes[0].Version+`"`)

	p.b.is(poll(due(event), "10ms"), 200)
	second := take()
	require.Equal(t, *first.Timestamp, *second.Timestamp, "the position does not pass a change that waits")
	p.a.is(ack(event), http.StatusConflict, "fenced")
	p.b.is(poll(*first.Cursor, "1m"), http.StatusConflict, "fenced")

	stream := p.b.watch("prefix=mails/&cursor=" + *second.Cursor)
	event = stream.until(hasChanges)
	stream.close()
	p.a.is(ack(event), 200)
	p.a.is(ack(event), http.StatusConflict, "acknowledged")
	require.Equal(t, "1", p.a.get("/keys/mailed").body)

	idle := event
	for *idle.Timestamp == *event.Timestamp {
		idle = p.b.is(poll(due(idle), "100ms"), 200)
	}
	require.Equal(t, *idle.Timestamp, *take().Timestamp, "an idle consumer advances by itself")
	require.Contains(t, p.Run("ctl", "consumer", "list", "-o", "json"), `"position": `+*idle.Timestamp)

	p.a.put("crons/1", "")
	past := fmt.Sprint(kvclient.TimestampOf(*idle.Timestamp) - timestamp.Span(5*time.Minute))
	p.a.is(p.a.get("/watch?prefix=crons/&wait=1m&from="+past), 200) // the change is resolved
	cron := p.a.is(p.a.do("POST", "/consumers/cron?from="+past, ""), 200)
	cron = p.a.is(p.a.get("/watch?prefix=crons/&wait=1m&cursor="+*cron.Cursor), 200)
	p.a.is(ack(cron), 200)
	require.NotContains(t, p.Run("ctl", "consumer", "list", "-o", "json"), past, "a far acknowledgement is reported")
	require.Equal(t, "OK\n", p.Run("ctl", "consumer", "delete", "cron"))

	for _, path := range []string{"/consumers/a/b", "/consumers/", "/consumers/a?hold=1s", "/consumers/a?hold=200h"} {
		p.a.is(p.a.do("POST", path, ""), 400, "invalid")
	}
	p.b.is(poll("nonsense", "1s"), 400, "invalid")
	p.a.is(p.a.do("DELETE", "/consumers/mailer", ""), 204)
	require.Contains(t, p.Run("ctl", "consumer", "list"), "0 consumers")
}

// Two consumers share the feed of a backlog above the gateway's memory. The slower one loses nothing when the
// faster one makes that feed drop its first changes.
func testBacklog(t *testing.T, p pair) {
	const commits = 80
	cursors, seen := map[string]string{}, map[string]int{}
	for _, name := range []string{"fast", "slow"} {
		cursors[name] = *p.a.is(p.a.do("POST", "/consumers/"+name, ""), 200).Cursor
	}
	key, value := func(i int) string { return fmt.Sprintf("backlog/%02d", commits-i) }, strings.Repeat("v", 1<<20)
	for i := range commits {
		p.a.put(key(i), value)
	}
	read := func(name string, until int) {
		for seen[name] < until {
			event := p.b.is(p.b.get("/watch?prefix=backlog/&wait=1m&cursor="+cursors[name]), 200)
			for _, c := range event.Changes {
				require.Equal(t, key(seen[name]), c.Key)
				seen[name]++
			}
			cursors[name] = *event.Cursor
		}
	}
	read("slow", 1)
	read("fast", commits)
	read("slow", commits)
	for name := range cursors {
		p.a.is(p.a.do("DELETE", "/consumers/"+name, ""), 204)
	}
}
