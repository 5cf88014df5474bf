package playground

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/rpc"
)

// Commands that add and remove stores of a running playground. They reach it over a socket of the user.
//
// The playground owns the processes: they end with it, and it reports any that end unexpectedly. Therefore it
// starts and stops them itself when another process requests this. It uses a socket file and not a port: only
// the user who started the playground can open it, no web page and no other user of the machine can reach it,
// and no port must be chosen. The socket is in a directory of the user, and its name is the address that
// clients use for --pd. It is not in the data directory, because that may be a temporary one with an unknown
// name, and its path may be longer than that of a socket can be.

// part is one store or scheduler of a running playground, in JSON.
type part struct {
	Name    string `json:"name"`
	Addr    string `json:"addr"`
	Status  string `json:"status"`
	PID     int    `json:"pid"`
	Store   bool   `json:"store"`
	Running bool   `json:"running"`
}

// parts are all stores and schedulers of the playground.
type parts struct {
	PD string `json:"pd"`
	// Files are the certificates with which a command reaches the cluster.
	Files rpc.Files `json:"files"`
	Dir   string    `json:"dir"`
	Parts []part    `json:"parts"`
}

// api returns a client of the playground's schedulers.
func (p *parts) api() (*pdapi.Client, error) { return pdapi.NewSecure(p.PD, p.Files) }

// socketDir returns the user's directory for sockets. It makes the directory if necessary, and refuses one
// that another user has made.
func socketDir() (string, error) {
	dir := filepath.Join(os.TempDir(), "shoal-"+strconv.Itoa(os.Getuid()))
	if err := os.Mkdir(dir, 0o700); err != nil && !os.IsExist(err) {
		return "", errors.WithStack(err)
	}
	// Only the owner can change the mode.
	return dir, errors.Annotate(os.Chmod(dir, 0o700),
		"the directory for the playgrounds' sockets belongs to somebody else")
}

const socketSuffix = ".sock"

// socketOf returns the socket of the playground whose first scheduler is at addr.
func socketOf(dir, addr string) string {
	return filepath.Join(dir, strings.ReplaceAll(addr, ":", "-")+socketSuffix)
}

// order is a task for the playground's main goroutine.
type order struct {
	do   func() (any, error)
	done chan<- answer
}

type answer struct {
	value any
	err   error
}

// control serves the socket.
type control struct {
	orders  chan<- order
	server  http.Server
	serving sync.WaitGroup
	dir     string
}

// startControl listens on the socket, and passes requests to the playground until the control is closed.
// Without a socket the playground works, but other processes cannot change it.
func (p *playground) startControl() (*control, error) {
	dir, err := socketDir()
	if err != nil {
		return nil, err
	}
	name := socketOf(dir, p.specs[0].addr)
	_ = os.Remove(name) // left by a killed playground, because this one has its ports now
	l, err := net.Listen("unix", name)
	if err != nil {
		return nil, errors.WithStack(err)
	}
	orders := make(chan order)
	p.orders = orders
	c := &control{orders: orders, dir: dir}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /parts", c.serve(func(*http.Request) (any, error) { return p.describe(), nil }))
	mux.HandleFunc("POST /stores", c.serve(func(r *http.Request) (any, error) {
		n, err := strconv.Atoi(r.URL.Query().Get("count"))
		if err != nil || n < 1 {
			return nil, errors.New("count must be at least 1")
		}
		return p.grow(n)
	}))
	mux.HandleFunc("DELETE /stores/{name}",
		c.serve(func(r *http.Request) (any, error) { return nil, p.shrink(r.PathValue("name")) }))
	c.server = http.Server{Handler: mux, ReadHeaderTimeout: time.Second}
	c.serving.Go(func() { _ = c.server.Serve(l) }) // ends at Close
	return c, nil
}

// serve passes a request to the playground's main goroutine and returns its answer.
func (c *control) serve(do func(r *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		done := make(chan answer, 1)
		select {
		case c.orders <- order{do: func() (any, error) { return do(r) }, done: done}:
		case <-r.Context().Done():
			return
		}
		a := <-done
		if a.err != nil {
			http.Error(w, a.err.Error(), http.StatusConflict)
			return
		}
		_ = json.NewEncoder(w).Encode(a.value) // the client may have gone
	}
}

func (c *control) close() {
	_ = c.server.Close() // also removes the socket
	c.serving.Wait()
	_ = os.Remove(c.dir) // fails if another playground has its socket there
}

// remote is a running playground in another process.
type remote struct {
	http  http.Client
	parts parts
}

// findRemote finds the playground at a scheduler's address. Without an address it finds the one that SHOAL_PD
// names, or the one at the default address, as other commands do, or else the only running one.
func findRemote(ctx context.Context, addr string) (*remote, error) {
	dir, err := socketDir()
	if err != nil {
		return nil, err
	}
	names, err := filepath.Glob(filepath.Join(dir, "*"+socketSuffix))
	if err != nil {
		return nil, errors.WithStack(err)
	}
	_ = os.Remove(dir) // fails if there are sockets in it
	if addr != "" {
		names = []string{socketOf(dir, addr)}
	}
	var found []*remote
	var where []string
	for _, name := range names {
		r := &remote{http: http.Client{Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, "unix", name)
			},
		}}}
		if r.ask(ctx, http.MethodGet, "/parts", &r.parts) == nil {
			found, where = append(found, r), append(where, r.parts.PD)
		}
	}
	if r := named(found, os.Getenv("SHOAL_PD")); r != nil {
		return r, nil
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return nil, errors.Errorf("several playgrounds run; say which with --at or SHOAL_PD: %s", strings.Join(where, ", "))
	case addr != "":
		return nil, errors.Errorf("no playground of yours runs at %s; `shoal playground display` finds the only one without --at", addr)
	}
	return nil, errors.New("no playground of yours runs; `shoal playground` starts one")
}

// named returns the playground with one of these schedulers, by default that at the usual address; or nil.
func named(all []*remote, endpoints string) *remote {
	for _, r := range all {
		if r.serves(cmp.Or(endpoints, fmt.Sprintf("127.0.0.1:%d", clientPort))) {
			return r
		}
	}
	return nil
}

// serves reports whether one of these schedulers, host:port,…, is the playground's.
func (r *remote) serves(endpoints string) bool {
	own := strings.Split(r.parts.PD, ",")
	return slices.ContainsFunc(strings.Split(endpoints, ","), func(e string) bool {
		if _, rest, found := strings.Cut(e, "://"); found {
			e = rest
		}
		return slices.Contains(own, strings.TrimSpace(e))
	})
}

// ask sends a request to the playground. If the playground refuses it, the error has the playground's text.
func (r *remote) ask(ctx context.Context, method, path string, into any) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://playground"+path, nil)
	if err != nil {
		return errors.WithStack(err)
	}
	res, err := r.http.Do(req)
	if err != nil {
		return errors.WithStack(err)
	}
	defer func() { _ = res.Body.Close() }() // only reads
	if res.StatusCode != http.StatusOK {
		text := make([]byte, 4<<10)
		n, _ := res.Body.Read(text) // the beginning is enough
		return errors.Errorf("the playground answers: %s", strings.TrimSpace(string(text[:n])))
	}
	if into == nil {
		return nil
	}
	return errors.WithStack(json.NewDecoder(res.Body).Decode(into))
}
