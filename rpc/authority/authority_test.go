package authority

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// Keys are issued as PKCS #8, even by an authority whose own key has the format of earlier releases.
func TestFormatOfKeys(t *testing.T) {
	a, err := Open(t.TempDir())
	require.NoError(t, err)
	_, err = Open(a.dir)
	require.NoError(t, err)
	earlier, err := x509.MarshalECPrivateKey(a.key.(*ecdsa.PrivateKey))
	require.NoError(t, err)
	require.NoError(t, a.write("ca.key", "EC PRIVATE KEY", earlier))
	a, err = Open(a.dir)
	require.NoError(t, err)

	issued, err := a.Issue("client")
	require.NoError(t, err)
	text, err := os.ReadFile(issued.Key)
	require.NoError(t, err)
	block, _ := pem.Decode(text)
	require.Equal(t, "PRIVATE KEY", block.Type)
	_, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	require.NoError(t, err)
}

func TestTheFirstCertificateNamesItsAuthoritysKey(t *testing.T) {
	a, err := Open(t.TempDir())
	require.NoError(t, err)
	issued, err := a.Issue("ann")
	require.NoError(t, err)
	pair, err := tls.LoadX509KeyPair(issued.Cert, issued.Key)
	require.NoError(t, err)
	require.NotEmpty(t, pair.Leaf.AuthorityKeyId)
}
