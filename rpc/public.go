package rpc

import (
	"crypto/tls"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// public is what distinguishes the port of an HTTP gateway from the other ports.
type public struct {
	// cert and key are empty if the port shows the process's own certificate. latest is their last valid
	// content.
	cert, key string
	latest    atomic.Pointer[tls.Certificate]
}

// Public returns a Security for a port whose clients may have no certificate, because they send tokens. The
// handshake checks only that a client's certificate is signed by an authority: the server must authenticate
// each request. cert and key may name the files of another certificate for the port, such as one that
// browsers trust. They may be replaced while the process runs.
func (s Security) Public(cert, key string) (Security, error) {
	s.public = &public{cert: cert, key: key}
	if cert == "" && key == "" {
		return s, nil
	}
	if !s.Enabled() {
		return s, errors.New("a certificate for the HTTP port needs a cluster with TLS, or it would protect nothing")
	}
	return s, errors.Annotate(s.public.load(), "the certificate for the HTTP port")
}

// LoadKeyPair is tls.LoadX509KeyPair for files that an editor may have saved with a byte-order mark.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := files.ReadText(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := files.ReadText(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

func (p *public) load() error {
	certificate, err := LoadKeyPair(p.cert, p.key)
	if err == nil {
		p.latest.Store(&certificate)
	}
	return err
}

// adjust changes the configuration for a connection. p may be nil.
func (p *public) adjust(config *tls.Config) {
	if p == nil {
		return
	}
	config.ClientAuth, config.VerifyConnection = tls.VerifyClientCertIfGiven, nil
	if p.cert != "" {
		_ = p.load() // the files may be half replaced; the previous ones then remain in use
		config.Certificates = []tls.Certificate{*p.latest.Load()}
	}
}

// ClientName authenticates a request to a Public port by its connection, which may have been open for long.
// kinds are the cluster's Files.NameKinds, and revoked the fingerprints of its revoked keys.
func ClientName(c *tls.ConnectionState, kinds, revoked []string, now time.Time) (string, error) {
	if c == nil || len(c.VerifiedChains) == 0 {
		return "", errors.New("there is no certificate")
	}
	isRevoked := func(key string) bool { return slices.Contains(revoked, key) }
	valid := func(c chain) bool { return c.end.After(now) && !slices.ContainsFunc(c.keys, isRevoked) }
	if !slices.ContainsFunc(chainsOf(*c), valid) {
		return "", errors.New("the certificate has expired, or its key is revoked")
	}
	name, err := naming(kinds).parse(c.PeerCertificates[0])
	if err == nil && name == "" {
		err = errors.New("it has no name")
	}
	return name, errors.Annotate(err, "the certificate")
}

// PublicLimits returns the limits of a gateway's port. Each watcher has a connection, and the process needs
// few other files.
func PublicLimits() Limits {
	return Limits{Connections: min(OpenFiles()/4*3, 16_384), ConnectionsSetting: "fewer with a low ulimit -n"}
}
