package rpc

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/pingcap/errors"
)

// The limits of all HTTP servers.
const (
	// maxHeader has room for two of the longest keys in a URL.
	maxHeader = 64 << 10
	// requestTimeout limits the time for a whole request to arrive, and the time between two requests.
	requestTimeout = 5 * time.Minute
)

// Hosts are the names by which web browsers may reach a port without TLS, besides IP addresses, localhost and
// the name of this machine.
type Hosts struct {
	// Names may have a scheme and a port, which are ignored.
	Names []string
	// Setting is the configuration key that adds names.
	Setting string
}

// Guard returns a function that rejects what foreign web pages send.
//
// A page in an administrator's browser can send requests to every port that the browser reaches. Browsers
// mark requests of another origin, except after DNS rebinding: the page's own name then resolves to this
// machine, and only the header Host shows it. Over TLS the certificate prevents that. Programs may use any
// name.
func (h Hosts) Guard() func(*http.Request) error {
	known := map[string]bool{"localhost": true}
	if own, err := os.Hostname(); err == nil {
		known[hostName(own)] = true
	}
	for _, name := range h.Names {
		known[hostName(name)] = true
	}
	return func(r *http.Request) error {
		switch {
		case fromOtherOrigin(r):
			return errors.New("this port does not serve pages of other sites")
		case r.TLS == nil && fromBrowser(r) && !known[hostName(r.Host)] && !isAddress(hostName(r.Host)):
			return errors.Errorf("this port does not serve browsers under the name %.100q, because a foreign page may "+
				"own that name: use the IP address, or add the name to %s", hostName(r.Host), h.Setting)
		}
		return nil
	}
}

// HTTPServer returns a server with the limits of all HTTP ports, behind the Guard of hosts.
func HTTPServer(h http.Handler, hosts Hosts) *http.Server {
	guard := hosts.Guard()
	guarded := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if err := guard(r); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		r.Header.Del("Origin") // a process to which the request is forwarded has another origin
		h.ServeHTTP(w, r)
	}
	return &http.Server{
		Handler: http.HandlerFunc(guarded), ConnState: noteState,
		MaxHeaderBytes: maxHeader, ReadHeaderTimeout: handshakeTimeout, ReadTimeout: requestTimeout,
	}
}

// fromOtherOrigin reports whether a page of another origin has sent a request. A user may follow a link.
func fromOtherOrigin(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return false
	case "": // browsers send it only to localhost and over TLS
		origin := r.Header.Get("Origin")
		u, err := url.Parse(origin)
		return origin != "" && (err != nil || u.Host != r.Host)
	}
	return r.Method != http.MethodGet || r.Header.Get("Sec-Fetch-Dest") != "document"
}

// fromBrowser reports whether a browser has sent a request. No page can remove Origin from a request that
// changes something. PowerShell is a program, although it begins its name as browsers do.
func fromBrowser(r *http.Request) bool {
	agent := r.UserAgent()
	return r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "" ||
		strings.HasPrefix(agent, "Mozilla/") && (!strings.Contains(agent, "PowerShell/") || r.Header["Accept-Language"] != nil)
}

// hostName returns the host of a URL or an address, in the form in which names are compared.
func hostName(addr string) string {
	if _, rest, ok := strings.Cut(addr, "://"); ok {
		addr = strings.TrimSuffix(rest, "/")
	}
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(addr, "[]"), "."))
}

func isAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// noteState records whether a connection has a request in progress.
func noteState(conn net.Conn, state http.ConnState) {
	if c, ok := conn.(http1Conn); ok {
		c.counted().awaitHeader(state == http.StateNew || state == http.StateIdle)
	}
	if s := slotOf(conn); s != nil && state == http.StateActive {
		s.setStreams(1)
	} else if s != nil {
		s.setStreams(0)
	}
}

// NoGateway tells a client of the HTTP gateway that it has reached another port, and passes all other
// requests on. port describes this one.
func NoGateway(port string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			next.ServeHTTP(w, r)
			return
		}
		http.Error(w, "this is "+port+", not an HTTP gateway; `shoal http` serves /v1, at port 8379 if nothing else is set",
			http.StatusNotFound)
	})
}
