package playground

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/test/testkit/leaks"
)

// The test binary also runs as the children: with this variable set it behaves like `shoal scheduler` or
// `shoal store`, as far as the playground can see.
const fakeEnv = "SHOAL_PLAYGROUND_FAKE"

func TestMain(m *testing.M) {
	if mode := os.Getenv(fakeEnv); mode != "" {
		os.Exit(fake(mode, os.Args[1:]))
	}
	leaks.Main(m)
}

// fake runs in one of these modes: "good" serves; "broken-scheduler" has a scheduler that ends at once;
// "deaf" ignores SIGTERM.
func fake(mode string, args []string) int {
	flags := map[string]string{}
	for _, a := range args[1:] {
		k, v, _ := strings.Cut(strings.TrimPrefix(a, "--"), "=")
		flags[k] = v
	}
	held, err := daemon.Hold(flags["data-dir"], args[0])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer held.Close()
	listen := flags["addr"]
	if args[0] == "scheduler" {
		if mode == "broken-scheduler" {
			fmt.Fprintln(os.Stderr, "no way to live")
			return 3
		}
		listen = strings.TrimPrefix(flags["client-urls"], "http://")
	}
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return 1
	}
	go func() { _ = http.Serve(l, http.HandlerFunc(fakeAPI)) }()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	fmt.Fprintln(os.Stderr, "fake", args[0], "begins")
	for range signals {
		if mode != "deaf" {
			break
		}
	}
	fmt.Fprintln(os.Stderr, "fake", args[0], "ends")
	return 0
}

// fakeAPI answers like a scheduler with two stores that share one region.
func fakeAPI(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/pd/api/v1/stores":
		_, _ = io.WriteString(w, `{"stores":[{"store":{"id":1,"state_name":"Up"}},{"store":{"id":2,"state_name":"Up"}}]}`)
	case "/pd/api/v1/regions/check/miss-peer":
		_, _ = io.WriteString(w, `{"regions":[]}`)
	case "/pd/api/v1/regions":
		_, _ = io.WriteString(w, `{"regions":[{"id":9,"peers":[{"id":3,"store_id":1},{"id":4,"store_id":2}],"leader":{"id":3,"store_id":1}}]}`)
	}
}
