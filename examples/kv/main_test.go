package main

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// The requests of the package comment, on three hosts.
func TestKeys(t *testing.T) {
	var urls []string
	for _, id := range []string{"node0", "node1", "node2"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		addr := l.Addr().String()
		l.Close()
		web := httptest.NewUnstartedServer(nil)
		self, join := node{ID: id, HTTP: web.Listener.Addr().String(), Addr: addr}, ""
		if len(urls) > 0 {
			join = strings.TrimPrefix(urls[0], "http://")
		}
		s, err := open(filepath.Join(t.TempDir(), id), self, join == "", join)
		if err != nil {
			t.Fatal(err)
		}
		web.Config.Handler = s
		web.Start()
		t.Cleanup(web.Close)
		t.Cleanup(func() { s.Close() })
		urls = append(urls, web.URL)
	}
	for !strings.Contains(get(t, urls[0]+"/status"), "node2") { // the host's own command adds it
		time.Sleep(10 * time.Millisecond)
	}
	for _, c := range []struct {
		method, url, body string
		code              int
		want              string
	}{
		{"POST", urls[0] + "/key", `{"user1": "batman", "user2": "robin"}`, 200, ""},
		{"GET", urls[1] + "/key/user1", "", 200, `{"user1":"batman"}`},
		{"GET", urls[2] + "/key/user2?consistent", "", 200, `{"user2":"robin"}`},
		{"DELETE", urls[2] + "/key/user2", "", 200, ""},
		{"GET", urls[1] + "/key/user2?level=consistent", "", 200, `{"user2":""}`},
		{"POST", urls[1] + "/key?redirect", `{"user3": "joker"}`, 200, ""},
		{"POST", urls[2] + "/key?redirect", `{"user3": "penguin"}`, 200, ""},
		{"GET", urls[0] + "/key/user3", "", 200, `{"user3":"penguin"}`},
		{"GET", urls[0] + "/key/user3?stale&consistent", "", 400, "choose one level"},
		{"GET", urls[0] + "/key/user3?stale&max_stale=2", "", 400, "missing unit"},
		{"POST", urls[0] + "/key", "batman", 400, "must be JSON"},
		{"GET", urls[0] + "/status", "", 200, `"id":"node2"`},
		{"GET", urls[0] + "/", "", 404, ""},
	} {
		req, err := http.NewRequest(c.method, c.url, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != c.code || !strings.Contains(string(text), c.want) {
			t.Errorf("%s %s: %d %s", c.method, c.url, resp.StatusCode, text)
		}
	}
	for query, want := range map[string]int{"stale": 3, "stale&max_stale=1h": 3, "stale&max_stale=0s": 1} {
		levels := levelsOf(t, urls, query)
		if n := strings.Count(strings.Join(levels, " "), "stale"); n != want { // the leader always has the latest state
			t.Errorf("with %s, %d hosts should answer with a stale state: %v", query, want, levels)
		}
	}
}

// levelsOf reads a key from each host, and returns the levels that the reads have reached.
func levelsOf(t *testing.T, urls []string, query string) (levels []string) {
	for _, url := range urls {
		resp, err := http.Get(url + "/key/user3?" + query)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if _, err := strconv.Atoi(resp.Header.Get("X-Consul-LastContact")); err != nil {
			t.Error(err)
		}
		levels = append(levels, resp.Header.Get("X-Consul-Effective-Consistency"))
	}
	return levels
}

func get(t *testing.T, url string) string {
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return string(text)
}
