package rpc

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// Caller is the sender of a request.
type Caller struct {
	// Name is the name in the sender's certificate (names.go). It is empty in plain text, for a process that
	// calls itself, and for a certificate without a name, which never belongs to a member.
	Name string
	// Member is set for the stores and schedulers of the cluster. In plain text callers cannot be distinguished,
	// so every caller counts as a member.
	Member bool
}

// callerKey is the metadata key, and callerHeader the HTTP header, in which a member that forwards a request
// names its sender. The receiver would otherwise see the member's certificate, and the sender would have the
// rights of a member.
const (
	callerKey    = "shoal-caller-bin"
	callerHeader = "Shoal-Caller"
	// nameless is the value for a sender whose certificate has no common name. An empty header counts as absent,
	// and no grant can have this name.
	nameless = "\x00"
)

// forwardedName returns the value that names the caller in a forwarded request. It is empty only for a member
// without a certificate.
func (c Caller) forwardedName() string {
	if c.Name == "" && !c.Member {
		return nameless
	}
	return c.Name
}

// RestrictsMembers reports whether the configuration names the members, so that others cannot act as one.
func (s Security) RestrictsMembers() bool { return s.source != nil && len(s.files.MemberNames) > 0 }

// MemberNames returns the names that this process takes for those of members, its own first; nil in plain
// text.
func (s Security) MemberNames() []string {
	if !s.Enabled() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string{s.latest.name()}, s.files.MemberNames...)
}

// NameAt returns the name in the certificate of a server, which is host:port with or without a scheme.
func (s Security) NameAt(ctx context.Context, addr string) (string, error) {
	host, err := hostPort(addr)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := s.DialTLS(new(net.Dialer).DialContext, "")(ctx, "tcp", host)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return s.nameOf(conn.(*clientConn).ConnectionState().PeerCertificates), nil
}

// CallerOf returns the sender of a gRPC request, also of a forwarded one.
func (s Security) CallerOf(ctx context.Context) Caller {
	from, remote := peer.FromContext(ctx)
	if !remote || !s.Enabled() {
		return Caller{Member: true}
	}
	return s.caller(s.certificateName(from.AuthInfo), metadata.ValueFromIncomingContext(ctx, callerKey))
}

// HTTPCaller returns the sender of an HTTP request, also of a forwarded one.
func (s Security) HTTPCaller(r *http.Request) Caller {
	if !s.Enabled() {
		return Caller{Member: true}
	}
	name := ""
	if r.TLS != nil {
		name = s.nameOf(r.TLS.PeerCertificates)
	}
	var forwarded []string
	if named, err := url.QueryUnescape(r.Header.Get(callerHeader)); err == nil && named != "" {
		forwarded = []string{named}
	}
	return s.caller(name, forwarded)
}

// caller returns the sender with a certificate. If it is a member, it may have named the sender for whom it
// forwards the request.
func (s Security) caller(name string, forwarded []string) Caller {
	s.mu.Lock()
	own := s.latest
	s.mu.Unlock()
	if len(forwarded) > 0 && own.isMember(name) {
		if name = forwarded[0]; name == nameless {
			return Caller{}
		}
	}
	return Caller{Name: name, Member: own.isMember(name)}
}

// OnBehalf returns a context for requests to other members that this process sends because of the request
// with the context ctx.
func (s Security) OnBehalf(ctx context.Context) context.Context {
	if name := s.CallerOf(ctx).forwardedName(); name != "" {
		return metadata.AppendToOutgoingContext(ctx, callerKey, name, originKey, s.OriginOf(ctx).forwarded())
	}
	if from := s.OriginOf(ctx); from.Address != "" {
		return metadata.AppendToOutgoingContext(ctx, originKey, from.forwarded())
	}
	return ctx
}

// NameCaller names the sender of a received HTTP request in the request that forwards it.
func (s Security) NameCaller(received, forwarded *http.Request) {
	forwarded.Header.Set(originHeader, s.HTTPOrigin(received).forwarded())
	forwarded.Header.Del(callerHeader)
	if name := s.HTTPCaller(received).forwardedName(); name != "" {
		forwarded.Header.Set(callerHeader, url.QueryEscape(name))
	}
}

// certificateName returns the name in the certificate of a connection's other side.
func (s Security) certificateName(info credentials.AuthInfo) string {
	switch i := info.(type) {
	case authInfo:
		return i.name
	case credentials.TLSInfo: // of a request that net/http has received
		return s.nameOf(i.State.PeerCertificates)
	}
	return ""
}

// Accepted returns the option for a gRPC server on a listener of Split, which has already performed the
// handshakes.
func (s Security) Accepted() grpc.ServerOption { return grpc.Creds(accepted{handshakes{Security: s}}) }

// accepted are the credentials of connections whose handshakes have succeeded.
type accepted struct{ handshakes }

// ServerHandshake implements credentials.TransportCredentials.
func (a accepted) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	slot := slotOf(conn)
	return slot.follow(conn), a.infoOf(conn, slot), nil
}

// infoOf describes an accepted connection.
func (h handshakes) infoOf(conn net.Conn, slot *slot) credentials.AuthInfo {
	info := h.info()
	info.slot = slot
	if secure, ok := conn.(*tls.Conn); ok {
		state := secure.ConnectionState()
		info.name, info.chains = h.nameOf(state.PeerCertificates), state.VerifiedChains
	}
	return info
}
