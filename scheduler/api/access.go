package api

import (
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/access"
)

// Access has the grants of all certificates, and what happens to requests that no grant allows.
type Access struct {
	// Mode is empty while nothing is checked.
	Mode   access.Mode    `json:"mode"`
	Grants []access.Grant `json:"grants"`
	// Refused are the requests of the last hour that no grant allows.
	Refused []access.Refusal `json:"refused"`
	// Unconfirmed are the IDs of the stores that may still follow earlier grants.
	Unconfirmed []uint64 `json:"unconfirmed_stores,omitempty"`
	// RevokedKeys are the fingerprints of the revoked public keys. While there are any, UnconfirmedSchedulers
	// names the schedulers that may not know the latest change.
	RevokedKeys           []string `json:"revoked_keys,omitempty"`
	UnconfirmedSchedulers []string `json:"unconfirmed_schedulers,omitempty"`
	// EndedTokens is only in the answer to the revocation of a key. It has the tokens that the key had created.
	EndedTokens []Token `json:"ended_tokens,omitempty"`
}

// RevokedKeysPath is where, below OwnPrefix, every certificate can get the list of Access.RevokedKeys.
const RevokedKeysPath = "/revoked-keys"

// KeyRevocation is a request to revoke a public key.
type KeyRevocation struct {
	// Fingerprint is the SHA-256 hash of the key, in hexadecimal digits.
	Fingerprint string `json:"fingerprint"`
	// Undo makes the key valid again.
	Undo bool `json:"undo,omitempty"`
	// Force also revokes a key that the caller, a store or a scheduler uses.
	Force bool `json:"force,omitempty"`
}

// Key returns the fingerprint in the form of a table of grants. It refuses to revoke a fingerprint in the
// form in which openssl prints the hash of a whole certificate, because no key has that hash. Servers cannot
// refuse certificates by their hash instead: anybody can turn an ECDSA signature into another valid one.
func (q KeyRevocation) Key() (string, error) {
	key, err := access.ParseFingerprint(q.Fingerprint)
	if err == nil && !q.Undo && strings.Contains(q.Fingerprint, ":") && q.Fingerprint == strings.ToUpper(q.Fingerprint) {
		return "", errors.New("nothing is revoked: `openssl x509 -fingerprint` prints this form for the hash of a " +
			"certificate, and a revocation needs the hash of its public key. Give the certificate's file to " +
			"`shoal ctl access revoke-cert`. If this is the hash of a key, omit the colons")
	}
	return key, err
}

// Checklist is the result of comparing a cluster with the security checklist for production.
type Checklist struct {
	Passed bool    `json:"passed"`
	Checks []Check `json:"checks"`
}

// Check is one item of a Checklist.
type Check struct {
	Name string `json:"name"`
	// Text says what must hold.
	Text   string `json:"text"`
	Passed bool   `json:"passed"`
	// Found says what holds instead, and Do how to change it.
	Found string `json:"found,omitempty"`
	Do    string `json:"do,omitempty"`
}

// AccessMode is a request to change the mode.
type AccessMode struct {
	Mode access.Mode `json:"mode"`
	// Force enforces grants although that locks out programs which have been running.
	Force bool `json:"force,omitempty"`
}
