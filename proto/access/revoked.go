package access

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/pingcap/errors"
)

// maxRevokedKeys limits the revoked keys, because the answers to heartbeats contain all of them.
const maxRevokedKeys = 1000

// ParseFingerprint returns the SHA-256 hash of a public key in the form of a table: lower-case hexadecimal
// digits without colons.
func ParseFingerprint(text string) (string, error) {
	sum, err := hex.DecodeString(strings.ReplaceAll(text, ":", ""))
	if err != nil || len(sum) != sha256.Size {
		return "", errors.Errorf("%.100q is no fingerprint of a key: it must have %d hexadecimal digits", text, 2*sha256.Size)
	}
	return hex.EncodeToString(sum), nil
}

// WithRevoked returns the table in which a key is revoked.
func (t Table) WithRevoked(fingerprint string) (Table, error) {
	key, err := ParseFingerprint(fingerprint)
	if err != nil {
		return t, err
	}
	at, found := slices.BinarySearch(t.RevokedKeys, key)
	switch {
	case found:
	case len(t.RevokedKeys) >= maxRevokedKeys:
		return t, errors.Errorf("the cluster has %d revoked keys, and cannot have more: remove those of expired certificates "+
			"with --undo", maxRevokedKeys)
	default:
		t.RevokedKeys = slices.Insert(slices.Clone(t.RevokedKeys), at, key)
	}
	return t, nil
}

// WithoutRevoked returns the table in which a key is valid again.
func (t Table) WithoutRevoked(fingerprint string) (Table, error) {
	key, err := ParseFingerprint(fingerprint)
	if err != nil {
		return t, err
	}
	at, found := slices.BinarySearch(t.RevokedKeys, key)
	if !found {
		return t, errors.Errorf("the key with the fingerprint %s is not revoked", key)
	}
	t.RevokedKeys = slices.Delete(slices.Clone(t.RevokedKeys), at, at+1)
	return t, nil
}
