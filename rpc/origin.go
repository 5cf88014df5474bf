package rpc

import (
	"context"
	"crypto/x509"
	"net/http"
	"strings"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// Origin describes the sender of a request for the audit trail. It costs more than the Caller, which decides
// about rights.
type Origin struct {
	Caller
	// Keys are the fingerprints of the sender's public key, which is the first, and of its authorities' keys.
	Keys []string
	// Address is the sender's host:port.
	Address string
	// Via is the address of the member that has forwarded the request, if one has.
	Via string
}

// originKey is the metadata key, and originHeader the HTTP header, in which a member that forwards a request
// sends the address and the keys of its sender, separated by spaces.
const (
	originKey    = "shoal-origin"
	originHeader = "Shoal-Origin"
)

func originOf(name string, chains [][]*x509.Certificate) Origin {
	return Origin{Caller: Caller{Name: name}, Keys: fingerprints(chains)}
}

func (o Origin) forwarded() string {
	return strings.Join(append([]string{o.Address}, o.Keys...), " ")
}

// OriginOf describes the sender of a gRPC request, also of a forwarded one.
func (s Security) OriginOf(ctx context.Context) Origin {
	from, remote := peer.FromContext(ctx)
	if !remote {
		return Origin{Caller: s.CallerOf(ctx)}
	}
	var chains [][]*x509.Certificate
	switch info := from.AuthInfo.(type) {
	case authInfo:
		chains = info.chains
	case credentials.TLSInfo:
		chains = info.State.VerifiedChains
	}
	o := originOf(s.certificateName(from.AuthInfo), chains)
	if from.Addr != nil {
		o.Address = from.Addr.String()
	}
	return s.sender(o, s.CallerOf(ctx), strings.Join(metadata.ValueFromIncomingContext(ctx, originKey), " "))
}

// HTTPOrigin describes the sender of an HTTP request, also of a forwarded one.
func (s Security) HTTPOrigin(r *http.Request) (o Origin) {
	if r.TLS != nil {
		o = originOf(s.nameOf(r.TLS.PeerCertificates), r.TLS.VerifiedChains)
	}
	o.Address = r.RemoteAddr
	return s.sender(o, s.HTTPCaller(r), r.Header.Get(originHeader))
}

// sender returns the origin of a request from the other side of a connection. Only a member may describe
// another sender. A member of an earlier release sends only the name.
func (s Security) sender(other Origin, c Caller, forwarded string) Origin {
	described := strings.Fields(forwarded)
	switch {
	case len(described) > 0 && (!s.Enabled() || s.caller(other.Name, nil).Member):
		return Origin{Caller: c, Address: described[0], Keys: described[1:], Via: other.Address}
	case c.Name != other.Name:
		return Origin{Caller: c, Via: other.Address}
	}
	other.Caller = c
	return other
}
