package rpc

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	stderrors "errors"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/internal/files"
)

// Files names the PEM files for TLS. CA, Cert and Key must be set together; if none is set, connections are
// in plain text.
type Files struct {
	// CA contains the certificates of the authorities that sign the certificates of both sides.
	CA string
	// Cert is this process's certificate, as a server and as a client. The file may also contain the
	// certificates of intermediate authorities, after it. Key is its private key.
	Cert, Key string
	// NameKinds are the parts of a certificate in which its name is looked for, in order: "uri-san", "dns-san"
	// and "cn". Empty means "cn".
	NameKinds []string
	// AllowedNames are the names that clients' certificates may have. Empty means any name.
	AllowedNames []string
	// MemberNames are the names of the cluster's members in addition to that of Cert. If it is not empty,
	// only members may send what only members need.
	MemberNames []string
	// Client replaces the files in a program that only dials, and has its certificates from elsewhere.
	Client *tls.Config `json:"-"`
}

// Enabled reports whether connections are encrypted.
func (f Files) Enabled() bool { return f.Client != nil || f.CA != "" || f.Cert != "" || f.Key != "" }

// Check returns an error if the files cannot be used. It begins with the name of the wrong setting; ca, cert
// and key are these names.
func (f Files) Check(ca, cert, key string) error {
	if err := naming(f.NameKinds).check(); err != nil {
		return err
	}
	if !f.Enabled() && len(f.MemberNames) > 0 {
		return errors.Errorf("%s is empty, and security.member-names is set: members are known by their certificates", cert)
	}
	if f.Client != nil && f.CA+f.Cert+f.Key != "" {
		return errors.New("there is a tls.Config, and there are files of certificates: give only one of the two")
	}
	if !f.Enabled() || f.Client != nil {
		return nil
	}
	if f.CA == "" || f.Cert == "" || f.Key == "" {
		return errors.Errorf("%s is %q, %s is %q and %s is %q; either all three are set or none", ca, f.CA, cert, f.Cert,
			key, f.Key)
	}
	_, err := f.load()
	var wrong *fileError
	if !stderrors.As(err, &wrong) {
		return err
	}
	return errors.Annotate(err, [...]string{caFile: ca, certFile: cert, keyFile: key}[wrong.file])
}

// The files by their use.
const (
	caFile = iota
	certFile
	keyFile
)

// fileError is an error with the file that has caused it.
type fileError struct {
	file int
	error
}

// content is the content of the files.
type content [3]string

// identity is a process's certificate, and the authorities and names that it accepts.
type identity struct {
	content     content
	certificate tls.Certificate
	authorities *x509.CertPool
	naming      naming
	allowed     []string
	members     []string
	expiry      Expiry
	// ownName is the name in the certificate. keys are the fingerprints of its key and of its authorities' keys.
	ownName string
	keys    []string
	// warnings limits the warnings about the expiry.
	warnings rate.Sometimes
}

func (f Files) load() (*identity, error) {
	c, err := f.read()
	if err != nil {
		return nil, err
	}
	return f.parse(c)
}

func (f Files) read() (c content, err error) {
	for i, name := range []string{caFile: f.CA, certFile: f.Cert, keyFile: f.Key} {
		text, err := files.ReadText(name)
		if err != nil {
			return c, &fileError{i, err}
		}
		c[i] = string(text)
	}
	return c, nil
}

// parse checks that the files are complete and belong together. So a process that reads them while they are
// replaced one by one keeps its old identity until the last one is replaced.
func (f Files) parse(c content) (*identity, error) {
	authorities, err := certificatesOf(c[caFile])
	if err != nil {
		return nil, &fileError{caFile, errors.Annotate(err, f.CA)}
	}
	chain, err := certificatesOf(c[certFile])
	if err != nil {
		return nil, &fileError{certFile, errors.Annotate(err, f.Cert)}
	}
	i := &identity{
		content: c, authorities: x509.NewCertPool(), naming: f.NameKinds, allowed: f.AllowedNames, members: f.MemberNames,
	}
	if i.certificate, err = tls.X509KeyPair([]byte(c[certFile]), []byte(c[keyFile])); err != nil {
		return nil, &fileError{keyFile, errors.Annotatef(err, "%s does not fit %s", f.Key, f.Cert)}
	}
	if i.ownName, err = i.naming.parse(chain[0]); err != nil && i.naming.strict() {
		return nil, &fileError{certFile, errors.Annotate(err, f.Cert)}
	}
	if len(f.MemberNames) > 0 && i.name() == "" {
		return nil, &fileError{certFile, errors.Errorf(
			"%s has no common name, and security.member-names is set: members are known by these names", f.Cert)}
	}
	i.expiry, i.warnings.Interval = expiryOf(chain, authorities), expiryWarningEvery
	for _, a := range authorities {
		i.authorities.AddCert(a)
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	verified, err := chain[0].Verify(x509.VerifyOptions{
		Roots: i.authorities, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if err != nil && !isExpired(err) {
		return nil, &fileError{certFile, errors.Annotatef(err, "%s is not signed by an authority in %s", f.Cert, f.CA)}
	}
	i.keys = fingerprints(append([][]*x509.Certificate{chain}, verified...))
	return i, nil
}

// certificatesOf returns the certificates in a file. It rejects a file that ends in the middle of one.
func certificatesOf(text string) ([]*x509.Certificate, error) {
	var found []*x509.Certificate
	rest := []byte(text)
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, errors.WithStack(err)
		}
		found = append(found, c)
	}
	switch {
	case bytes.Contains(rest, []byte("-----BEGIN")):
		return nil, errors.New("it ends in the middle of a certificate")
	case len(found) == 0:
		return nil, errors.New("it holds no certificate")
	}
	return found, nil
}

func isExpired(err error) bool {
	var invalid x509.CertificateInvalidError
	return stderrors.As(err, &invalid) && invalid.Reason == x509.Expired
}

func (i *identity) leaf() *x509.Certificate { return i.certificate.Leaf }

func (i *identity) name() string { return i.ownName }

// isMember reports whether a certificate with this name belongs to a member of the cluster. A certificate
// without a name does not, even if this process's has none: all such certificates would be members.
func (i *identity) isMember(name string) bool {
	return name != "" && (name == i.name() || slices.Contains(i.members, name))
}

// host returns a host for which the certificate is valid.
func (i *identity) host() string {
	leaf := i.leaf()
	switch {
	case len(leaf.DNSNames) > 0:
		return leaf.DNSNames[0]
	case len(leaf.IPAddresses) > 0:
		return leaf.IPAddresses[0].String()
	}
	return leaf.Subject.CommonName
}

func (i *identity) warnIfExpired(logger *zap.Logger) {
	if now := time.Now(); now.After(i.leaf().NotAfter) || now.Before(i.leaf().NotBefore) {
		logger.Warn("the certificate of this process is not valid now: others refuse it",
			zap.Time("from", i.leaf().NotBefore), zap.Time("until", i.leaf().NotAfter))
	}
}

// serverConfig returns the configuration for one connection. Sessions are not resumed: a resumed session
// would skip the checks, although the certificates may have been replaced or revoked since.
func (i *identity) serverConfig(protocols []string, verify func(tls.ConnectionState) error) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{i.certificate}, NextProtos: protocols,
		ClientCAs: i.authorities, ClientAuth: tls.RequireAndVerifyClientCert, VerifyConnection: verify,
		SessionTicketsDisabled: true,
	}
}

// clientConfig returns the configuration for one connection.
func (i *identity) clientConfig(host string, protocols []string, verify func(tls.ConnectionState) error) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{i.certificate}, NextProtos: protocols,
		RootCAs: i.authorities, ServerName: host, VerifyConnection: verify,
	}
}

// checkName rejects clients without a usable name, or whose name is not among the allowed ones.
func (i *identity) checkName(c tls.ConnectionState) error {
	name, err := i.naming.parse(c.PeerCertificates[0])
	if err != nil && i.naming.strict() {
		return errors.Annotate(err, "the client's certificate")
	}
	if len(i.allowed) > 0 && !slices.Contains(i.allowed, name) {
		return errors.Errorf("the name %q of the client's certificate is not among the allowed ones (cert-allowed-cn)", name)
	}
	return nil
}
