// Package access (internal) defines who may do what in a cluster, and decides it.
//
// The scheduler saves a Table of grants, and sends it to all stores. A grant gives a right to the owner of a
// certificate, who is identified by the name in it. No grant takes a right away: a caller may do what
// one of its grants allows. The cluster's members are not in the table, and may do everything.
//
// A grant for transactions covers a whole keyspace, or all keys that belong to none. With less, a client
// could leave locks that no other client with the same grant can remove, because the locks of one transaction
// may be anywhere in the keyspace. Only raw keys can be granted by their prefix.
package access

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pingcap/errors"
)

// Right is what a grant allows.
type Right string

// The rights. Write includes Read, and Admin includes all others.
const (
	// Monitor allows seeing the state of the whole cluster, without users' keys. It allows no change.
	Monitor Right = "monitor"
	// Read also allows ending transactions whose time is over: a reader that finds their locks must do that.
	Read  Right = "read"
	Write Right = "write"
	// Admin allows everything except what the cluster's members send each other.
	Admin Right = "admin"
)

// ForKeys reports whether a grant of the right is for some keys, and not for the whole cluster.
func (r Right) ForKeys() bool { return r == Read || r == Write }

// rank orders the grants of a certificate. It is -1 for an unknown right.
func (r Right) rank() int {
	if r.ForKeys() {
		return 2
	}
	return slices.Index([]Right{Admin, Monitor}, r)
}

// Mode determines what happens to a request that no grant allows.
type Mode string

// The modes.
const (
	// Open means that nothing is checked.
	Open Mode = ""
	// Audit means that the request is served, counted and logged.
	Audit Mode = "audit"
	// Enforced means that the request is rejected.
	Enforced Mode = "enforced"
)

// Grant gives a right to the owner of a certificate.
type Grant struct {
	// Certificate is the name in the certificate.
	Certificate string `json:"certificate"`
	Right       Right  `json:"right"`
	// Keyspace is the name of the keyspace whose keys are granted. Empty means the keys of API version 1, which
	// belong to no keyspace.
	Keyspace string `json:"keyspace,omitempty"`
	// Prefix limits the grant to raw keys that begin with it.
	Prefix Prefix `json:"prefix,omitempty"`
}

// Prefix is the beginning of users' keys. JSON has its hexadecimal digits.
type Prefix []byte

// MarshalText implements encoding.TextMarshaler.
func (p Prefix) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, p), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Prefix) UnmarshalText(digits []byte) (err error) {
	*p, err = hex.AppendDecode(nil, digits)
	return errors.Annotate(err, "a prefix must be hexadecimal digits")
}

const (
	maxGrants      = 1000 // the answers to heartbeats contain all grants
	maxCertificate = 128
	maxPrefix      = 256
)

// Validate returns an error for a grant that no table can have. It does not know which keyspaces exist.
func (g *Grant) Validate() error {
	switch {
	case g.Certificate == "" || len(g.Certificate) > maxCertificate || !utf8.ValidString(g.Certificate) ||
		strings.ContainsFunc(g.Certificate, unicode.IsControl):
		return errors.Errorf("%q cannot be the name in a certificate: it must have 1 to %d printable bytes", g.Certificate,
			maxCertificate)
	case g.Right.rank() < 0:
		return errors.Errorf("%q is no right: there are %s, %s, %s and %s", g.Right, Read, Write, Monitor, Admin)
	case !g.Right.ForKeys() && (g.Keyspace != "" || len(g.Prefix) > 0):
		return errors.Errorf("the right %s is for the whole cluster: omit the keyspace and the prefix", g.Right)
	case len(g.Prefix) > maxPrefix:
		return errors.Errorf("the prefix has %d bytes, and must have at most %d", len(g.Prefix), maxPrefix)
	}
	return nil
}

// compare orders grants. Of those that are equal, which differ only in the right to read or to write, a table
// has one.
func (g Grant) compare(o Grant) int {
	return cmp.Or(cmp.Compare(g.Certificate, o.Certificate), cmp.Compare(g.Right.rank(), o.Right.rank()),
		cmp.Compare(g.Keyspace, o.Keyspace), slices.Compare(g.Prefix, o.Prefix))
}

// Table has all grants of a cluster. It is immutable.
type Table struct {
	Mode Mode `json:"mode,omitempty"`
	// Grants are sorted.
	Grants []Grant `json:"grants,omitempty"`
	// RevokedKeys are the sorted fingerprints of the public keys that may not connect, in any mode.
	RevokedKeys []string `json:"revoked_keys,omitempty"`
}

// With returns the table with another grant, which replaces an earlier one for the same keys.
func (t Table) With(g Grant) (Table, error) {
	if err := g.Validate(); err != nil {
		return t, err
	}
	t.Grants = slices.Clone(t.Grants)
	at, found := slices.BinarySearchFunc(t.Grants, g, Grant.compare)
	if found {
		t.Grants[at] = g
		return t, nil
	}
	if len(t.Grants) >= maxGrants {
		return t, errors.Errorf("the cluster has %d grants, and cannot have more", maxGrants)
	}
	t.Grants = slices.Insert(t.Grants, at, g)
	return t, nil
}

// Revocation selects the grants of a certificate that are to be removed.
type Revocation struct {
	Certificate string `json:"certificate"`
	// Keyspace and Prefix select the grants that have them. nil selects all.
	Keyspace *string `json:"keyspace,omitempty"`
	Prefix   Prefix  `json:"prefix,omitempty"`
	// Right selects the grants that have it. Empty selects all.
	Right Right `json:"right,omitempty"`
}

// Without returns the table without some grants. It returns an error if there is no such grant, or if no
// certificate could change the table any more. Without grants, nothing is checked.
func (t Table) Without(r Revocation) (Table, error) {
	rest := slices.DeleteFunc(slices.Clone(t.Grants), func(g Grant) bool {
		return g.Certificate == r.Certificate && (r.Keyspace == nil || g.Right.ForKeys() && *r.Keyspace == g.Keyspace) &&
			(r.Prefix == nil || slices.Equal(r.Prefix, g.Prefix)) && (r.Right == "" || r.Right == g.Right)
	})
	if len(rest) == len(t.Grants) {
		return t, errors.Errorf("certificate '%s' has no such grant", r.Certificate)
	}
	next := t
	next.Grants = rest
	if t.Mode == Enforced && !next.hasAdmin() {
		return t, errors.New("nobody could change the grants any more: grant admin to another certificate first, or run " +
			"`shoal ctl access audit`")
	}
	if len(rest) == 0 {
		next.Mode = Open
	}
	return next, nil
}

// In returns the table with another mode.
func (t Table) In(mode Mode) (Table, error) {
	switch {
	case mode != Audit && mode != Enforced:
		return t, errors.Errorf("%q is no mode: there are %s and %s", mode, Audit, Enforced)
	case len(t.Grants) == 0:
		return t, errors.New("there is no grant yet: begin with `shoal ctl access grant`")
	case mode == Enforced && !t.hasAdmin():
		return t, errors.New("no certificate has the right admin: nobody could change the grants any more")
	}
	t.Mode = mode
	return t, nil
}

// Opens reports whether a certificate has a grant for keys of a keyspace.
func (t Table) Opens(certificate, keyspace string) bool {
	return slices.ContainsFunc(t.Grants, func(g Grant) bool {
		return g.Certificate == certificate && (g.Right == Admin || g.Right.ForKeys() && g.Keyspace == keyspace)
	})
}

// Empty reports whether the table has neither grants nor revoked keys.
func (t Table) Empty() bool { return len(t.Grants) == 0 && len(t.RevokedKeys) == 0 }

// Fingerprint returns a short text that identifies the content of a table, which may be nil.
func (t *Table) Fingerprint() string {
	h := fnv.New64a()
	if t != nil && !t.Empty() {
		_, _ = fmt.Fprintf(h, "%q", *t) // only a hash leaves, which is no user's data
	}
	return hex.EncodeToString(h.Sum(nil))
}

// IsAdmin reports whether a certificate has the right admin.
func (t Table) IsAdmin(certificate string) bool {
	return slices.ContainsFunc(t.Grants, func(g Grant) bool { return g.Certificate == certificate && g.Right == Admin })
}

func (t Table) hasAdmin() bool {
	return slices.ContainsFunc(t.Grants, func(g Grant) bool { return g.Right == Admin })
}
