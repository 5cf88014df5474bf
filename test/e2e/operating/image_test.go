//go:build e2e && linux

package operating

import (
	"archive/zip"
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

// The image has no root certificates beside those in the binary. No test can get a public authority's
// signature, so the object store's certificate only names such an authority as its issuer. The backup must
// refuse it for its signature, which shows that the binary has the authority's key.
func TestABackupOverHTTPSWithoutTheSystemsAuthorities(t *testing.T) {
	const authority = "Amazon Root CA 1"
	c, s3 := process.StartCluster(t, process.Binary(t), 1), s3test.Start(t)
	c.Run("ctl", "kv", "put", "a", "1")
	plain, err := url.Parse(s3.Endpoint)
	require.NoError(t, err)
	front := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(plain))
	front.TLS = &tls.Config{Certificates: []tls.Certificate{namingIssuer(t, authority)}}
	front.StartTLS()
	defer front.Close()
	t.Setenv("SSL_CERT_DIR", t.TempDir())
	t.Setenv("SSL_CERT_FILE", filepath.Join(t.TempDir(), "missing"))
	place := strings.Replace(s3.URL("backup"), s3.Endpoint, front.URL, 1)

	out, err := c.Command("ctl", "backup", place).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), `candidate authority certificate "`+authority)

	own := filepath.Join(t.TempDir(), "ca.crt")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw})
	require.NoError(t, os.WriteFile(own, text, 0o600))
	c.Run("ctl", "backup", place+"&ca-path="+own)
	require.NotEmpty(t, s3.Names("backup"))

	// The image has no tar either, so an archive leaves a pod through standard output.
	archive, err := c.Command("ctl", "debug", "zip", "-").Output()
	require.NoError(t, err)
	_, err = zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	require.NoError(t, err)
}

// namingIssuer returns a self-signed certificate for 127.0.0.1 that names a public authority as its issuer.
func namingIssuer(t *testing.T, authority string) tls.Certificate {
	var issuer x509.Certificate
	for root := range bundle.Roots() {
		parsed, err := x509.ParseCertificate(root.Certificate)
		require.NoError(t, err)
		if parsed.Subject.CommonName == authority {
			issuer.RawSubject = parsed.RawSubject
		}
	}
	public, private, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	leaf := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	signed, err := x509.CreateCertificate(rand.Reader, leaf, &issuer, public, private)
	require.NoError(t, err)
	return tls.Certificate{Certificate: [][]byte{signed}, PrivateKey: private}
}
