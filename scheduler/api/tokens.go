package api

import (
	"crypto/sha256"
	"encoding/hex"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
)

// Token lets its bearer use the HTTP gateways with the grants of a name. The scheduler never sees its secret.
type Token struct {
	// ID is the beginning of Hash, which is the TokenHash of the secret.
	ID   string `json:"id"`
	Hash string `json:"hash"`
	Name string `json:"name"`
	// Created and Expires are in seconds since 1970. Expires is 0 for a token that never expires.
	Created int64 `json:"created"`
	Expires int64 `json:"expires"`
	// Maker is the name in the certificate that has created the token. MakerKeys are the fingerprints of that
	// certificate's key and of its authorities' keys. Both are empty if release 0.4.0 has saved the token.
	Maker     string   `json:"maker,omitempty"`
	MakerKeys []string `json:"maker_keys,omitempty"`
}

// TokenIDLen is the number of digits of a hash that identify its token.
const TokenIDLen = 12

// Expired reports whether the token is no longer valid.
func (t Token) Expired(now time.Time) bool { return t.Expires != 0 && now.Unix() >= t.Expires }

// TokenHash returns the SHA-256 hash of a token's secret, in hexadecimal digits.
func TokenHash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// NewToken is a request to save a token.
type NewToken struct {
	Name string `json:"name"`
	Hash string `json:"hash"`
	// Lifetime is in seconds; 0 means that the token never expires.
	Lifetime uint32 `json:"lifetime"`
}

// Gateway is what an HTTP gateway must know of its cluster.
type Gateway struct {
	Cluster registration.Cluster `json:"cluster"`
	// TTL is true if the stores run with storage.enable-ttl.
	TTL bool `json:"ttl"`
	// Timestamp is the latest allocated one.
	Timestamp uint64 `json:"timestamp"`
	// Tokens are those that have not expired.
	Tokens []Token `json:"tokens"`
	// AllowedNames are those of the scheduler's cert-allowed-cn, and Members the names of the cluster's members.
	AllowedNames []string `json:"allowed_names"`
	Members      []string `json:"members"`
	// NameKinds is the scheduler's security.cert-name; empty for the default.
	NameKinds []string `json:"name_kinds"`
	// Since has Origin.Since by the names of keyspaces, and that of the cluster under "". It omits zeros.
	Since map[string]uint64 `json:"since,omitempty"`
}
