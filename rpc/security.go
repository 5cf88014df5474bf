package rpc

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
)

// Security protects the connections of a process, in both directions. It is created once and passed to all
// code that dials or listens; the zero value means plain text. Each connection uses the files as they are
// when it begins, so they may be replaced while the process runs. If the new files cannot be used, the
// previous ones remain in use, and a warning is logged. A connection continues until the other side's
// certificate expires or is revoked (tracking.go).
//
// Security decides whether a connection is encrypted; the scheme of an address does not.
type Security struct {
	*source
	limiter *limiter // nil unless Limited has returned it
	public  *public  // nil unless Public has returned it
}

// source is a process's latest usable identity.
type source struct {
	files  Files
	logger *zap.Logger
	// refusals limits the number of logged rejections.
	refusals rate.Sometimes
	// onRefusal is the function of OnRefusal, or nil.
	onRefusal atomic.Pointer[func(Origin, string)]
	tracker   tracker

	mu        sync.Mutex
	latest    *identity // nil for plain text
	complaint string    // the last warning, so that the same one is not repeated for each connection
}

// NewSecurity reads the files. Without files, connections are in plain text, and rejected clients that expect
// TLS are still logged.
func NewSecurity(files Files, logger *zap.Logger) (Security, error) {
	s := &source{files: files, logger: logger, refusals: rate.Sometimes{First: 10, Interval: time.Second}}
	if !files.Enabled() || files.Client != nil {
		return Security{source: s}, nil
	}
	var err error
	if s.latest, err = files.load(); err != nil {
		return Security{}, err
	}
	s.latest.warnIfExpired(logger)
	return Security{source: s}, nil
}

// Enabled reports whether connections are encrypted.
func (s Security) Enabled() bool { return s.source != nil && s.files.Enabled() }

// Files returns the names of the files.
func (s Security) Files() Files {
	if s.source == nil {
		return Files{}
	}
	return s.files
}

// URL returns the URL of a server of the cluster: host:port with or without a scheme.
func (s Security) URL(address string) string {
	if _, rest, found := strings.Cut(address, "://"); found {
		address = rest
	}
	if s.Enabled() {
		return "https://" + address
	}
	return "http://" + address
}

// current returns the identity in the files, or the previous one if the files cannot be used: one of them may
// be half-written, or only some of them may have been replaced.
func (s *source) current() *identity {
	s.mu.Lock()
	defer s.mu.Unlock()
	content, err := s.files.read()
	if err == nil && content == s.latest.content {
		s.complaint = ""
		return s.latest
	}
	var next *identity
	if err == nil {
		next, err = s.files.parse(content)
	}
	if err != nil {
		if err.Error() != s.complaint {
			s.complaint = err.Error()
			s.logger.Warn("the new certificate files cannot be used, those before stay in use", zap.Error(err))
		}
		return s.latest
	}
	s.latest, s.complaint = next, ""
	s.logger.Info("the certificate files were replaced", zap.String("name", next.name()),
		zap.Time("expires", next.leaf().NotAfter))
	next.warnIfExpired(s.logger)
	return next
}

// ClientConfig returns the configuration for a library that dials by itself; nil for plain text. It contains
// the current files, and does not follow later changes. Its connections do not end with a revocation.
func (s Security) ClientConfig() *tls.Config {
	if !s.Enabled() {
		return nil
	}
	return s.current().clientConfig("", nil, func(c tls.ConnectionState) error {
		return s.tracker.check(chainsOf(c))
	})
}

// Transport returns a transport for HTTP requests to servers of the cluster; their URLs come from URL.
func (s Security) Transport() *http.Transport { return s.transport("") }

// HTTPClient returns a client for the HTTP requests of a tool to servers of the cluster. It reuses its
// connections.
func (s Security) HTTPClient() *http.Client {
	if !s.Enabled() {
		return http.DefaultClient
	}
	return &http.Client{Transport: s.Transport()}
}

// OwnTransport is Transport for requests that this process sends to itself. Its certificate need not be valid
// for the address on which it listens.
func (s Security) OwnTransport() *http.Transport {
	if !s.Enabled() {
		return s.transport("")
	}
	return s.transport(s.current().host())
}

// transport returns a transport that expects a certificate for host; "" means the host of the URL.
func (s Security) transport(host string) *http.Transport {
	dialer := &net.Dialer{Timeout: connectTimeout}
	t := &http.Transport{DialContext: dialer.DialContext, IdleConnTimeout: idleTimeout}
	if s.Enabled() {
		t.DialTLSContext = s.DialTLS(dialer.DialContext, host)
	}
	return t
}

// DialTLS returns the function that an http.Transport needs to connect through dial.
func (s Security) DialTLS(dial func(ctx context.Context, network, addr string) (net.Conn, error), host string,
) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return s.dialTLS(dial, host, http1)
}

// LibraryOptions returns the options for a library that dials gRPC by itself, and would read the files only
// once. The library must be configured for plain text: the options add TLS below it, with the current files.
func (s Security) LibraryOptions() []grpc.DialOption {
	if !s.Enabled() {
		return nil
	}
	dial := s.dialTLS((&net.Dialer{Timeout: connectTimeout}).DialContext, "", http2)
	return []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }),
	}
}

// Authorities returns the current content of the file with the authorities; "" for plain text.
func (s Security) Authorities() string {
	if !s.Enabled() {
		return ""
	}
	return s.current().content[caFile]
}

func (s Security) dialTLS(dial func(ctx context.Context, network, addr string) (net.Conn, error), host, protocol string,
) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		raw, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		name := host
		if name == "" {
			name = hostOf(addr)
		}
		// For a custom dialer, http.Transport neither limits the time of the handshake nor ends it with the
		// request.
		ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
		defer cancel()
		conn, err := s.connect(ctx, raw, name, protocol)
		if err != nil {
			_ = raw.Close()
			return nil, err
		}
		return conn, nil
	}
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}
