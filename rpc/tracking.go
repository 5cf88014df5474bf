package rpc

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
)

// TLS checks a certificate once, in the handshake, and a connection can stay open for months. The thief of a
// key would keep using the connection that was open before the key was revoked. So a Security tracks its
// connections, and closes each one when the other side's certificate is revoked or expires.
//
// Keys are revoked, and not certificates, so that a new certificate for a stolen key fails too.

// fingerprint returns the SHA-256 hash of a certificate's public key, in hexadecimal digits.
func fingerprint(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// fingerprints returns those of all keys in the chains, each once, in their order.
func fingerprints(chains [][]*x509.Certificate) (keys []string) {
	for _, c := range slices.Concat(chains...) {
		if key := fingerprint(c); !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// FingerprintOf returns the fingerprint of the key of the first certificate in a PEM file.
func FingerprintOf(file string) (string, error) {
	text, err := files.ReadText(file)
	if err != nil {
		return "", err
	}
	certificates, err := certificatesOf(string(text))
	if err != nil {
		return "", errors.Annotate(err, file)
	}
	return fingerprint(certificates[0]), nil
}

// Keys returns the fingerprints of this process's key, which is the first, and of its authorities' keys.
func (s Security) Keys() []string {
	if !s.Enabled() {
		return nil
	}
	return s.current().keys
}

// chain leads from a certificate to an authority. There are several while an authority is renewed.
type chain struct {
	keys []string
	// end is the earliest expiry in it.
	end time.Time
}

func chainsOf(state tls.ConnectionState) []chain {
	chains := make([]chain, len(state.VerifiedChains))
	for i, certificates := range state.VerifiedChains {
		chains[i].end = certificates[0].NotAfter
		for _, c := range certificates {
			if chains[i].keys = append(chains[i].keys, fingerprint(c)); c.NotAfter.Before(chains[i].end) {
				chains[i].end = c.NotAfter
			}
		}
	}
	return chains
}

// tracker has the revoked keys, and the open connections over TLS.
type tracker struct {
	mu      sync.Mutex
	revoked map[string]bool
	open    map[*trackedConn]struct{}
}

var errRevoked = errors.NewNoStackError("its key, or that of its authority, is revoked")

// What the sender of a refused or closed connection may not do.
const connectRevoked, connectExpired = "connect with a revoked key", "stay connected with an expired certificate"

// validUntil returns the end of the longest-lived chain without a revoked key; zero if there is none. The
// caller holds mu.
func (t *tracker) validUntil(chains []chain) (end time.Time) {
	for _, c := range chains {
		if c.end.After(end) && !slices.ContainsFunc(c.keys, func(key string) bool { return t.revoked[key] }) {
			end = c.end
		}
	}
	return end
}

// check returns an error if each chain has a revoked key.
func (t *tracker) check(chains []chain) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.validUntil(chains).IsZero() {
		return errRevoked
	}
	return nil
}

// Revoke replaces the fingerprints of the revoked keys. When it returns, the connections that depend on one
// of them are closed, in both directions, and new ones are refused.
func (s Security) Revoke(keys []string) {
	if !s.Enabled() {
		return
	}
	t := &s.tracker
	var ended []*trackedConn
	t.mu.Lock()
	t.revoked = make(map[string]bool, len(keys))
	for _, key := range keys {
		t.revoked[key] = true
	}
	for c := range t.open { // order-free: examines all
		if end := t.validUntil(c.chains); end.IsZero() {
			ended = append(ended, c)
		} else if end.Before(c.end) {
			c.end = end
			c.timer.Reset(time.Until(end))
		}
	}
	t.mu.Unlock()
	for _, c := range ended {
		c.cut(connectRevoked, "the key of its certificate is revoked")
	}
}

// trackedConn is a connection below TLS.
type trackedConn struct {
	net.Conn
	source *source
	// accepted is set if the other side is the client.
	accepted bool
	// name and chains are those of the other side.
	name   string
	chains []chain
	// timer closes the connection at end. The tracker's mu guards both.
	timer *time.Timer
	end   time.Time
}

// begin tracks the connection, unless the other side's key is revoked. One lock covers both, so that no
// revocation falls between them. own is the expiry of a client's own certificate, at which the server closes
// the connection.
func (c *trackedConn) begin(chains []chain, own time.Time) error {
	t := &c.source.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.chains, c.end = chains, t.validUntil(chains); c.end.IsZero() {
		return errRevoked
	}
	left := time.Until(c.end)
	if !c.accepted {
		left = reconnectAfter(left, time.Until(own))
	}
	c.timer = time.AfterFunc(left, func() {
		if c.accepted {
			c.cut(connectExpired, "its certificate has expired")
		} else {
			_ = c.Close() // the next connection has the renewed certificates, or says which one has expired
		}
	})
	if t.open == nil {
		t.open = make(map[*trackedConn]struct{})
	}
	t.open[c] = struct{}{}
	return nil
}

// reconnectAfter returns when a client closes its connection, given the remaining times of both certificates.
// The certificates of a cluster often expire in the same second. After their renewal, its members must not
// lose all their connections at once, so each ends at a random moment shortly before.
func reconnectAfter(servers, own time.Duration) time.Duration {
	left := servers
	if own > 0 { // otherwise the server's clock is behind, or it refuses the certificate
		left = min(left, own)
	}
	if left < time.Minute {
		return left
	}
	return left - rand.N(min(left/10, time.Hour))
}

// cut closes the connection because of the other side's certificate.
func (c *trackedConn) cut(may, why string) {
	_ = c.Close() // its reader reports the end
	c.source.refusals.Do(func() {
		c.source.logger.Warn("a connection is closed", zap.Stringer("with", c.RemoteAddr()), zap.String("name", c.name),
			zap.String("reason", why))
	})
	if c.accepted {
		c.source.reportRefusal(Origin{Caller: Caller{Name: c.name}, Keys: c.chains[0].keys}, c, may)
	}
}

// forget ends the tracking.
func (c *trackedConn) forget() {
	t := &c.source.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
	}
	delete(t.open, c)
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.forget()
	return c.Conn.Close()
}
