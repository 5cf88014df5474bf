package access

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Rules decide about requests by the grants of a table. They are immutable.
type Rules struct {
	// Enforced is set if a request that no grant allows must be rejected.
	Enforced bool
	// keyspaces are the names of the keyspaces by their ID, or nil in a cluster that has none.
	keyspaces map[uint32]string
	callers   map[string]*Rights
}

// space is a keyspace's ID, or one of these values.
type space int64

const (
	// noSpace has the keys of API version 1.
	noSpace space = -1
	// manySpaces is the space of a range that is in no single one. Only an admin may use it.
	manySpaces space = -2
)

// Rights are what a caller may do.
type Rights struct {
	rules *Rules
	name  string
	// writer is set if any grant has the right write.
	admin, monitor, writer bool
	// granted has the grants without a prefix, and prefixes the others.
	granted  map[space]Right
	prefixes map[space][]Grant
	// keyspaces are the names in all these grants, and written those in the grants to write a whole keyspace.
	keyspaces, written []string
}

// Rules returns the rules of a table, or nil if nothing is checked. keyspaces has the names of all keyspaces
// by ID; it is nil in a cluster that has none.
func (t Table) Rules(keyspaces map[uint32]string) *Rules {
	if t.Mode == Open {
		return nil
	}
	r := &Rules{Enforced: t.Mode == Enforced, keyspaces: keyspaces, callers: make(map[string]*Rights)}
	ids := map[string]space{"": noSpace, keyspace.DefaultName: space(keyspace.Default)}
	for id, name := range keyspaces { // order-free: names are unique
		ids[name] = space(id)
	}
	for _, g := range t.Grants {
		of := r.callers[g.Certificate]
		if of == nil {
			of = &Rights{rules: r, name: g.Certificate, granted: make(map[space]Right), prefixes: make(map[space][]Grant)}
			r.callers[g.Certificate] = of
		}
		of.writer = of.writer || g.Right == Write
		if g.Right.ForKeys() {
			of.keyspaces = append(of.keyspaces, g.Keyspace)
		}
		if g.Right == Write && len(g.Prefix) == 0 {
			of.written = append(of.written, g.Keyspace)
		}
		in, exists := ids[g.Keyspace]
		switch {
		case g.Right == Admin:
			of.admin = true
		case g.Right == Monitor:
			of.monitor = true
		case !exists: // the store has not heard of the keyspace yet
		case len(g.Prefix) > 0:
			of.prefixes[in] = append(of.prefixes[in], g)
		default:
			of.granted[in] = g.Right
		}
	}
	return r
}

// Of returns the rights of a caller by the name in its certificate.
func (r *Rules) Of(certificate string) *Rights {
	if of := r.callers[certificate]; of != nil {
		return of
	}
	return &Rights{rules: r, name: certificate}
}

// Use describes what a request does with keys.
type Use struct {
	Write bool
	// Raw is set for raw keys. Only they can be granted by prefix.
	Raw bool
	// V2 is set for a request of API version 2.
	V2 bool
	// OmitsKeyspaces is set for a range of API version 1 from which the keys of keyspaces are omitted.
	OmitsKeyspaces bool
}

func (u Use) right() Right {
	if u.Write {
		return Write
	}
	return Read
}

// DeniedError rejects a request that no grant allows.
type DeniedError struct {
	Certificate string
	// May is what the caller may not do.
	May string
	// told replaces May in the text for the caller, unless it is empty. Keys have only the IDs of keyspaces, so
	// a caller could otherwise learn all names by trying the IDs.
	told string
}

func (e *DeniedError) Error() string {
	if e.Certificate == "" {
		return "permission denied: a certificate without a common name may not " + cmp.Or(e.told, e.May)
	}
	return fmt.Sprintf("permission denied: certificate '%s' may not %s", e.Certificate, cmp.Or(e.told, e.May))
}

// ErrorCode implements errcode.Coder.
func (*DeniedError) ErrorCode() errcode.Code { return errcode.Denied }

// Admin reports whether the caller may do everything.
func (r *Rights) Admin() bool { return r.admin }

// Name returns the name in the caller's certificate.
func (r *Rights) Name() string { return r.name }

// Enforced reports whether a request that no grant allows must be rejected.
func (r *Rights) Enforced() bool { return r.rules.Enforced }

// CheckWriter returns an error unless the caller may write some keys. The error names the keyspace of a key,
// which may be nil.
func (r *Rights) CheckWriter(u Use, key []byte) error {
	if r.admin || r.writer {
		return nil
	}
	if key != nil {
		return r.CheckKey(u, key)
	}
	return &DeniedError{Certificate: r.name, May: "write any keys"}
}

// CheckAdmin returns an error unless the caller may do everything. what is the request.
func (r *Rights) CheckAdmin(what string) error {
	if r.admin {
		return nil
	}
	return &DeniedError{Certificate: r.name, May: what + ", which needs the right admin"}
}

// CheckMonitor returns an error unless the caller may see the state of the cluster. what is the request.
func (r *Rights) CheckMonitor(what string) error {
	if r.admin || r.monitor {
		return nil
	}
	return &DeniedError{Certificate: r.name, May: what + ", which needs the right monitor or admin"}
}

// Opens reports whether the caller has a grant for keys of a keyspace.
func (r *Rights) Opens(keyspace string) bool {
	return r.admin || slices.Contains(r.keyspaces, keyspace)
}

// CheckKeyspaceWriter returns an error unless the caller may write all keys of a keyspace. what is the
// request.
func (r *Rights) CheckKeyspaceWriter(keyspace, what string) error {
	if r.admin || slices.Contains(r.written, keyspace) {
		return nil
	}
	return &DeniedError{Certificate: r.name, May: what + ", which needs the right write in its keyspace"}
}

// CheckKey returns an error unless the caller may use a key. The key is in the form in which clients send it.
func (r *Rights) CheckKey(u Use, key []byte) error {
	if r.admin {
		return nil
	}
	return r.check(u, r.rules.spaceOf(u, key), func(prefix []byte) bool { return bytes.HasPrefix(key, prefix) })
}

// CheckRange is like CheckKey for all keys in [start, end). An empty end means no end.
func (r *Rights) CheckRange(u Use, start, end []byte) error {
	if r.admin {
		return nil
	}
	return r.check(u, r.rules.spaceOfRange(u, start, end), func(prefix []byte) bool {
		return bytes.HasPrefix(start, prefix) && len(end) > 0 &&
			(bytes.HasPrefix(end, prefix) || bytes.Equal(end, after(prefix)))
	})
}

// check returns an error unless a grant in a space allows the use. within reports whether all used keys begin
// with a prefix.
func (r *Rights) check(u Use, in space, within func(prefix []byte) bool) error {
	allows := func(right Right) bool { return right == Write || right == Read && !u.Write }
	if allows(r.granted[in]) {
		return nil
	}
	for _, g := range r.prefixes[in] {
		if u.Raw && allows(g.Right) && within(r.rules.stored(in, g.Prefix)) {
			return nil
		}
	}
	right, name := string(u.right())+" ", r.rules.keyspaces[uint32(in)]
	denied := &DeniedError{Certificate: r.name, May: right + r.rules.describe(in)}
	if in > space(keyspace.Default) && (name == "" || !r.monitor && !r.Opens(name)) {
		if denied.told = right + "this keyspace"; !u.V2 { // a plain key like "report"
			denied.told = right + "keys that begin with r or x, which belong to keyspaces"
		}
		if name == "" && !u.V2 {
			denied.May = denied.told
		}
	}
	if u.Raw && len(r.prefixes[in]) > 0 {
		denied.May += " outside its prefixes"
	}
	return denied
}

// stored returns a prefix of users' keys in the form in which clients send keys.
func (r *Rules) stored(in space, prefix []byte) []byte {
	if in == noSpace {
		return prefix
	}
	return append(keyspace.Prefix(keyspace.Raw, uint32(in)), prefix...)
}

// after returns the first key after all those with a prefix; nil if there is none.
func after(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			next := bytes.Clone(prefix[:i+1])
			next[i]++
			return next
		}
	}
	return nil
}

// spaceOf returns the space of a key. In a cluster with keyspaces, the key decides and not the request's
// version, because clients of version 1 also end the transactions of keyspaces.
func (r *Rules) spaceOf(u Use, key []byte) space {
	if r.keyspaces == nil && !u.V2 {
		return noSpace
	}
	if _, ok := keyspace.ModeOf(key); !ok {
		return noSpace
	}
	if id, ok := keyspace.IDOf(key); ok {
		return space(id)
	}
	return manySpaces
}

func (r *Rules) spaceOfRange(u Use, start, end []byte) space {
	if r.keyspaces == nil && !u.V2 || u.OmitsKeyspaces {
		return noSpace
	}
	if !keyspace.Overlaps(start, end) {
		return noSpace
	}
	in := r.spaceOf(u, start)
	if in < 0 || len(end) == 0 || bytes.Compare(end, keyspace.Prefix(keyspace.Mode(start[0]), uint32(in)+1)) > 0 {
		return manySpaces
	}
	return in
}

func (r *Rules) describe(in space) string {
	switch {
	case in == manySpaces:
		return "the keys of all keyspaces"
	case in == noSpace && r.keyspaces == nil:
		return "this cluster's keys"
	case in == noSpace:
		return "keys that belong to no keyspace"
	}
	if in == space(keyspace.Default) {
		return "keyspace '" + keyspace.DefaultName + "'"
	}
	if name := r.keyspaces[uint32(in)]; name != "" {
		return "keyspace '" + name + "'"
	}
	return fmt.Sprintf("keyspace %d", uint32(in))
}

// HasGrant reports whether a name has any grant.
func (t Table) HasGrant(certificate string) bool {
	return slices.ContainsFunc(t.Grants, func(g Grant) bool { return g.Certificate == certificate })
}
