package api

import "github.com/shoal-kv/shoal/proto/access"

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
}
