//go:build e2e

package gateway

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// TestManyWatchers checks that the watchers of a prefix share one feed, and need little memory.
func TestManyWatchers(t *testing.T) {
	t.Parallel()
	g := start(t, small(t, ""))
	a, streams := g.api(t), make([]*stream, size.Pick(200, 10_000))
	a.put("first", "1")
	for i := range streams {
		streams[i] = a.watch([]string{"prefix=w/", "key=w/k"}[i%2])
	}
	require.EqualValues(t, len(streams), a.metric("shoal_http_watchers"))
	require.EqualValues(t, 1, a.metric("shoal_http_feeds"))
	if size.Full() {
		a.is(a.get("/watch?prefix=w/"), 429, "busy")
	}
	for _, value := range []string{"1", "2"} {
		a.put("w/k", value)
		for _, s := range streams {
			require.Equal(t, []string{"w/k=" + value}, pairs(s.until(hasChanges).Changes))
		}
	}
	t.Logf("%d watchers: %d MiB", len(streams), g.PeakMemory()>>20)
	require.Less(t, g.PeakMemory(), 500<<20)
}

// hanging sends the beginning of a request, and reads nothing.
func hanging(t *testing.T, addr, request string) net.Conn {
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, _ = io.WriteString(conn, request) // the gateway may refuse it before its end
	return conn
}

// statusOf reads the beginning of an answer; 0 if the connection ends or stays silent.
func statusOf(conn net.Conn, within time.Duration) int {
	_ = conn.SetReadDeadline(time.Now().Add(within))
	res, err := http.ReadResponse(bufio.NewReaderSize(conn, 16), nil)
	if err != nil {
		return 0
	}
	return res.StatusCode
}

// TestFloods exceeds each limit, at full size ten times. The gateway must refuse the excess, stay within its
// memory, and serve again afterwards.
func TestFloods(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "512MiB")
	g, times := start(t, small(t, "")), size.Pick(2, 10)
	a := g.api(t)
	a.put("large", strings.Repeat("\x00", 7<<20))
	// flood opens n connections, of which all but the admitted ones must be refused.
	flood := func(n, admitted int, request func(i int) string) {
		t.Helper()
		var refused atomic.Int64
		conns := make([]net.Conn, n)
		for i := range conns {
			conns[i] = hanging(t, g.addr, request(i))
			go func() {
				if status := statusOf(conns[i], testTimeout); status == 429 || status == 503 { // the store may be too slow
					refused.Add(1)
				}
			}()
		}
		require.Eventually(t, func() bool { return int(refused.Load()) >= n-admitted }, testTimeout, often)
		for _, conn := range conns {
			_ = conn.Close()
		}
		require.Eventually(t, func() bool { return a.get("/keys/large").status == 200 }, testTimeout, often)
		t.Logf("%.30q: %d of %d refused, peak %d MiB", request(0), refused.Load(), n, g.PeakMemory()>>20)
	}
	put := func(length int) func(int) string {
		return func(int) string {
			return fmt.Sprintf("PUT /v1/keys/k HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\nv", length)
		}
	}
	get := func(path string) func(int) string {
		return func(i int) string { return fmt.Sprintf("GET /v1/"+path+" HTTP/1.1\r\nHost: h\r\n\r\n", i+1) }
	}
	flood(times*512, 512, put(2))
	flood(times*16, 16, put(8<<20))
	flood(times*19, 19, get("scan?prefix=large&limit=%d"))
	if size.Full() { // each feed has its own connections
		flood(times*256, 256, get("watch?prefix=%d"))
	}

	long := strings.Repeat("k", times*32<<10)
	require.Contains(t, []int{413, 431}, statusOf(hanging(t, g.addr, get("keys/"+long+"%d")(0)), testTimeout))
	require.Equal(t, 431, statusOf(hanging(t, g.addr, "GET /v1/scan HTTP/1.1\r\nX: "+strings.Repeat(long, 8)), testTimeout))
	require.Equal(t, 413, statusOf(hanging(t, g.addr, put(times*8<<20)(0)), testTimeout))
	a.is(a.do("POST", "/batch", ops(times*1000, `{"op":"get","key":"%d"}`)), 413, "too_large")
	a.is(a.do("POST", "/atomic", `{"ops":[`+strings.Repeat(`{"op":"get","key":"large"},`, 999)+`{"op":"get","key":"k"}]}`),
		413, "too_large")
	endless := io.LimitReader(spaces{}, int64(times)*32<<20)
	if res, err := a.send(t.Context(), "POST", "/batch", endless); err == nil { // else the refusal has closed it
		a.is(a.read(res), 413, "too_large")
		require.NoError(t, res.Body.Close())
	}
	body := ops(1, `{"op":"put","key":"b%d","value":"`+strings.Repeat(`\n`, 4<<20)+`"}`)
	together(size.Pick(2, 160), func(int) {
		assert.Contains(t, []int{0, 200, 409, 429}, a.do("POST", "/batch?timeout=60s", body, "Expect", "100-continue").status)
	})
	t.Logf("peak %d MiB", g.PeakMemory()>>20)
	require.Less(t, g.PeakMemory(), 1<<30)
}

type spaces struct{}

func (spaces) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = ' '
	}
	return len(p), nil
}
