// Package authority (internal) creates certificates for test clusters. It stores its key beside its
// certificates; a production cluster needs its own authority.
package authority

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/rpc"
)

// Validity is the time for which certificates are valid.
const Validity = 10 * 365 * 24 * time.Hour

// clockSkew is how far the clocks of other machines may be behind.
const clockSkew = time.Hour

// Authority signs certificates, and stores them in its directory.
type Authority struct {
	dir  string
	cert *x509.Certificate
	key  crypto.PrivateKey
}

// Open returns the authority in a directory. If the directory has none, Open creates it.
func Open(dir string) (*Authority, error) {
	a := &Authority{dir: dir}
	if _, err := os.Stat(a.CA()); os.IsNotExist(err) {
		return a, errors.Annotate(a.create(), "make an authority for certificates")
	}
	return a, errors.Annotate(a.load(), "read the authority for certificates")
}

// CA returns the file with the authority's certificate.
func (a *Authority) CA() string { return a.path("ca.pem") }

func (a *Authority) path(name string) string { return filepath.Join(a.dir, name) }

func (a *Authority) create() error {
	if err := files.MakeDir(a.dir, 0o700); err != nil {
		return err
	}
	template := describe("Shoal test authority", time.Now().Add(Validity))
	template.IsCA, template.BasicConstraintsValid = true, true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	a.cert = template
	if err := a.sign("ca", template); err != nil {
		return err
	}
	// Only the signed certificate has a key identifier. Python refuses a certificate that does not name it.
	return a.load()
}

// load reads what create has written. Earlier releases wrote the key in the format SEC 1.
func (a *Authority) load() error {
	pair, err := tls.LoadX509KeyPair(a.CA(), a.path("ca.key"))
	if err != nil {
		return errors.Annotatef(err, "%s and its key", a.CA())
	}
	a.cert, a.key = pair.Leaf, pair.PrivateKey
	return nil
}

// Issue creates a certificate for a server and client with this common name, valid for the hosts, which are
// names or IP addresses. The names of the files begin with name; existing ones are replaced.
func (a *Authority) Issue(name string, hosts ...string) (rpc.Files, error) {
	return a.IssueUntil(time.Now().Add(Validity), name, hosts...)
}

// IssueUntil is Issue for a certificate that expires at a certain time.
func (a *Authority) IssueUntil(end time.Time, name string, hosts ...string) (rpc.Files, error) {
	template := describe(name, end)
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, h)
		}
	}
	return a.IssueAs(name, template)
}

// IssueAs creates a certificate with the names of a template, which it completes. The names of the files
// begin with name.
func (a *Authority) IssueAs(name string, template *x509.Certificate) (rpc.Files, error) {
	if template.NotAfter.IsZero() {
		template.NotBefore, template.NotAfter = time.Now().Add(-clockSkew), time.Now().Add(Validity)
	}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	return rpc.Files{CA: a.CA(), Cert: a.path(name + ".pem"), Key: a.path(name + ".key")},
		errors.Annotatef(a.sign(name, template), "make the certificate %s", name)
}

func describe(name string, end time.Time) *x509.Certificate {
	begin := time.Now()
	if end.Before(begin) {
		begin = end
	}
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: begin.Add(-clockSkew), NotAfter: end}
}

// sign writes a certificate with a new key. The first certificate is self-signed.
func (a *Authority) sign(name string, template *x509.Certificate) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return errors.WithStack(err)
	}
	if a.key == nil {
		a.key = key
	}
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return errors.WithStack(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		return errors.WithStack(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key) // the only format that the client for Java reads
	if err != nil {
		return errors.WithStack(err)
	}
	if err := a.write(name+".key", "PRIVATE KEY", secret); err != nil {
		return err
	}
	return a.write(name+".pem", "CERTIFICATE", der)
}

func (a *Authority) write(name, kind string, der []byte) error {
	return files.Write(a.path(name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}
