package rpc

import (
	"crypto/x509"
	"encoding/asn1"
	"slices"
	"strings"

	"github.com/pingcap/errors"
)

// The parts of a certificate that can have its name.
const (
	uriSAN     = "uri-san"
	dnsSAN     = "dns-san"
	commonName = "cn"
)

// The prefixes of names that are no common names. They keep the kinds apart: an authority that checks only
// the alternative names of a request could otherwise sign the common name of an administrator's URI.
const uriPrefix, dnsPrefix = "uri:", "dns:"

// naming lists the parts of a certificate in which its one name is looked for. Empty means the common name.
type naming []string

func (n naming) check() error {
	for i, kind := range n {
		if kind != uriSAN && kind != dnsSAN && kind != commonName || slices.Contains(n[:i], kind) {
			return errors.Errorf("security.cert-name is %q; it may have %s, %s and %s, each once", []string(n), uriSAN,
				dnsSAN, commonName)
		}
	}
	return nil
}

// strict reports whether a certificate without one usable name is refused. With the default it is accepted,
// and has no name.
func (n naming) strict() bool { return len(n) > 0 && !slices.Equal(n, naming{commonName}) }

// parse returns the name in the first of the parts that a certificate has.
func (n naming) parse(c *x509.Certificate) (string, error) {
	if !n.strict() {
		return checkedName(commonName, c.Subject.CommonName)
	}
	for _, kind := range n {
		switch names := namesIn(c, kind); len(names) {
		case 0:
		case 1:
			return checkedName(kind, names[0])
		default:
			return "", errors.Errorf("it has %d names of the kind %s, and must have one (security.cert-name)", len(names), kind)
		}
	}
	return "", errors.Errorf("it has no name of the kinds %s (security.cert-name)", strings.Join(n, ", "))
}

func namesIn(c *x509.Certificate, kind string) (names []string) {
	switch kind {
	case uriSAN:
		for _, u := range c.URIs {
			names = append(names, u.String())
		}
	case dnsSAN:
		names = c.DNSNames
	case commonName:
		for _, part := range c.Subject.Names {
			if name, _ := part.Value.(string); name != "" && part.Type.Equal(asn1.ObjectIdentifier{2, 5, 4, 3}) {
				names = append(names, name)
			}
		}
	}
	return names
}

func checkedName(kind, name string) (string, error) {
	switch {
	case kind == uriSAN:
		return uriPrefix + name, nil
	case kind == dnsSAN && strings.Contains(name, "*"):
		return "", errors.Errorf("its name %.100q is a wildcard (security.cert-name)", name)
	case kind == dnsSAN:
		return dnsPrefix + strings.ToLower(name), nil
	case strings.HasPrefix(name, uriPrefix) || strings.HasPrefix(name, dnsPrefix):
		return "", errors.Errorf("its common name %.100q begins like an alternative name (security.cert-name)", name)
	}
	return name, nil
}

// of returns the name of the first certificate, or "" if it has no usable one.
func (n naming) of(certificates []*x509.Certificate) string {
	if len(certificates) == 0 {
		return ""
	}
	name, _ := n.parse(certificates[0]) // empty after an error
	return name
}

func (s Security) nameOf(certificates []*x509.Certificate) string {
	return naming(s.Files().NameKinds).of(certificates)
}

// NameKinds returns Files.NameKinds if it differs from the default, and otherwise nil.
func (s Security) NameKinds() []string {
	if n := naming(s.Files().NameKinds); n.strict() {
		return n
	}
	return nil
}
