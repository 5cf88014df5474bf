package access

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/keyspace"
)

func tableOf(t *testing.T, grants ...Grant) (all Table) {
	t.Helper()
	for _, g := range grants {
		var err error
		all, err = all.With(g)
		require.NoError(t, err)
	}
	return all
}

func enforced(t *testing.T, keyspaces map[uint32]string, grants ...Grant) *Rules {
	t.Helper()
	all := tableOf(t, append(grants, Grant{Certificate: "root", Right: Admin})...)
	all, err := all.In(Enforced)
	require.NoError(t, err)
	return all.Rules(keyspaces)
}

func key(m keyspace.Mode, id uint32, user string) []byte {
	return append(keyspace.Prefix(m, id), user...)
}

var names = map[uint32]string{0: "DEFAULT", 1: "shop", 2: "bank"}

// Each case is one use of keys: by whom, of what, and the error's end; empty if it is allowed.
func TestKeysOfKeyspaces(t *testing.T) {
	rules := enforced(t, names,
		Grant{Certificate: "shop", Right: Write, Keyspace: "shop"},
		Grant{Certificate: "audit", Right: Read, Keyspace: "shop"},
		Grant{Certificate: "images", Right: Write, Keyspace: "shop", Prefix: []byte("img/")},
		Grant{Certificate: "tidb", Right: Write},
		Grant{Certificate: "gone", Right: Write, Keyspace: "deleted"},
	)
	raw, txn := keyspace.Raw, keyspace.Txn
	read, write := Use{V2: true}, Use{V2: true, Write: true}
	rawRead, rawWrite := Use{V2: true, Raw: true}, Use{V2: true, Raw: true, Write: true}
	for _, tc := range []struct {
		who    string
		use    Use
		key    []byte
		denied string
	}{
		{"shop", write, key(txn, 1, "a"), ""},
		{"shop", rawWrite, key(raw, 1, "a"), ""},
		{"shop", read, key(txn, 2, "a"), "'shop' may not read this keyspace"},
		{"shop", write, key(txn, 2, "a"), "'shop' may not write this keyspace"},
		{"shop", rawRead, key(raw, 0, "a"), "'shop' may not read keyspace 'DEFAULT'"},
		{"shop", rawRead, key(raw, 9, "a"), "'shop' may not read this keyspace"},
		{"shop", Use{Write: true}, []byte("m"), "'shop' may not write keys that belong to no keyspace"},
		{"shop", Use{Write: true}, key(txn, 2, "a"), "'shop' may not write keys that begin with r or x, which belong to keyspaces"}, // the key decides
		{"shop", Use{Write: true}, []byte("report"), "'shop' may not write keys that begin with r or x, which belong to keyspaces"},
		{"shop", rawRead, []byte("r\x00"), "'shop' may not read the keys of all keyspaces"},
		{"audit", read, key(txn, 1, "a"), ""},
		{"audit", write, key(txn, 1, "a"), "'audit' may not write keyspace 'shop'"},
		{"images", rawWrite, key(raw, 1, "img/7"), ""},
		{"images", rawWrite, key(raw, 1, "imh"), "'images' may not write keyspace 'shop' outside its prefixes"},
		{"images", rawRead, key(raw, 2, "img/7"), "'images' may not read this keyspace"},
		{"images", write, key(txn, 1, "img/7"), "'images' may not write keyspace 'shop'"},
		{"tidb", Use{Write: true}, []byte("t7"), ""},
		{"tidb", Use{Write: true}, key(txn, 1, "a"), "'tidb' may not write keys that begin with r or x, which belong to keyspaces"},
		{"gone", rawRead, key(raw, 1, "a"), "'gone' may not read this keyspace"},
		{"root", rawWrite, key(raw, 2, "a"), ""},
		{"nobody", rawRead, key(raw, 1, "a"), "'nobody' may not read this keyspace"},
		{"guest", rawRead, key(raw, 1, "a"), "'guest' may not read this keyspace"},
	} {
		requireDenied(t, rules.Of(tc.who).CheckKey(tc.use, tc.key), tc.denied, tc)
		end := append(tc.key[:len(tc.key):len(tc.key)], 0)
		requireDenied(t, rules.Of(tc.who).CheckRange(tc.use, tc.key, end), tc.denied, tc)
	}
}

func requireDenied(t *testing.T, err error, want string, of any) {
	t.Helper()
	if want == "" {
		require.NoError(t, err, "%+v", of)
		return
	}
	require.ErrorContains(t, err, "permission denied: certificate "+want, "%+v", of)
	require.True(t, strings.HasSuffix(err.Error(), want), "%+v: %v", of, err)
}

func TestRanges(t *testing.T) {
	rules := enforced(t, names,
		Grant{Certificate: "shop", Right: Write, Keyspace: "shop"},
		Grant{Certificate: "images", Right: Read, Keyspace: "shop", Prefix: []byte("img/")},
		Grant{Certificate: "tidb", Right: Write},
	)
	raw, v1 := Use{V2: true, Raw: true}, Use{}
	const all = " may not read the keys of all keyspaces"
	for _, tc := range []struct {
		who        string
		use        Use
		start, end []byte
		denied     string
	}{
		{"shop", raw, key('r', 1, ""), key('r', 2, ""), ""},
		{"shop", raw, key('r', 1, ""), key('r', 2, "\x00"), "'shop'" + all},
		{"shop", raw, key('r', 1, ""), []byte("s"), "'shop'" + all},
		{"shop", raw, key('r', 1, ""), nil, "'shop'" + all},
		{"shop", raw, key('r', 0, ""), key('r', 2, ""), "'shop'" + all},
		{"shop", v1, nil, nil, "'shop'" + all},
		{"images", raw, key('r', 1, "img/"), key('r', 1, "img0"), ""},
		{"images", raw, key('r', 1, "img/a"), key('r', 1, "img/b"), ""},
		{"images", raw, key('r', 1, "img"), key('r', 1, "img/b"), "'images' may not read keyspace 'shop' outside its prefixes"},
		{"images", raw, key('r', 1, "img/"), key('r', 2, ""), "'images' may not read keyspace 'shop' outside its prefixes"},
		{"tidb", v1, []byte("a"), []byte("b"), ""},
		{"tidb", v1, nil, nil, "'tidb'" + all},
		{"tidb", Use{OmitsKeyspaces: true}, nil, nil, ""},
		{"root", v1, nil, nil, ""},
	} {
		requireDenied(t, rules.Of(tc.who).CheckRange(tc.use, tc.start, tc.end), tc.denied, tc)
	}
}

// In a cluster without keyspaces, keys that begin with r or x are ordinary ones.
func TestKeysWithoutKeyspaces(t *testing.T) {
	rules := enforced(t, nil,
		Grant{Certificate: "all", Right: Read},
		Grant{Certificate: "reports", Right: Write, Prefix: []byte("reports/")},
		Grant{Certificate: "last", Right: Write, Prefix: []byte("\xff")},
	)
	raw := Use{Raw: true, Write: true}
	require.NoError(t, rules.Of("all").CheckKey(Use{Raw: true}, key('r', 1, "a")))
	require.NoError(t, rules.Of("all").CheckRange(Use{Raw: true}, nil, nil))
	requireDenied(t, rules.Of("all").CheckKey(raw, []byte("a")), "'all' may not write this cluster's keys", "")
	require.NoError(t, rules.Of("reports").CheckKey(raw, []byte("reports/7")))
	require.NoError(t, rules.Of("reports").CheckRange(raw, []byte("reports/"), []byte("reports0")))
	requireDenied(t, rules.Of("reports").CheckKey(raw, []byte("report")),
		"'reports' may not write this cluster's keys outside its prefixes", "")
	requireDenied(t, rules.Of("reports").CheckKey(Use{Write: true}, []byte("reports/7")),
		"'reports' may not write this cluster's keys", "a transaction")
	require.Error(t, rules.Of("last").CheckRange(raw, []byte("\xff"), nil), "a range without an end is in no prefix")
}

func TestAdmins(t *testing.T) {
	rules := enforced(t, nil, Grant{Certificate: "shop", Right: Write})
	require.NoError(t, rules.Of("root").CheckAdmin("split regions"))
	require.ErrorContains(t, rules.Of("shop").CheckAdmin("split regions"),
		"permission denied: certificate 'shop' may not split regions, which needs the right admin")
}

func TestTables(t *testing.T) {
	empty := ""
	all := tableOf(t, Grant{Certificate: "b", Right: Write, Keyspace: "shop"}, Grant{Certificate: "a", Right: Read},
		Grant{Certificate: "b", Right: Read, Keyspace: "shop"}, Grant{Certificate: "a", Right: Admin})
	require.Equal(t, []Grant{
		{Certificate: "a", Right: Admin}, {Certificate: "a", Right: Read}, {Certificate: "b", Right: Read, Keyspace: "shop"},
	}, all.Grants, "they are sorted, and another right for the same keys replaces the earlier one")
	require.Nil(t, all.Rules(nil), "grants alone change nothing")

	less, err := all.Without(Revocation{Certificate: "a", Keyspace: &empty})
	require.NoError(t, err)
	require.Len(t, less.Grants, 2)
	require.True(t, less.hasAdmin())
	require.Len(t, all.Grants, 3, "a table does not change")
	_, err = less.Without(Revocation{Certificate: "a", Keyspace: &empty})
	require.ErrorContains(t, err, "has no such grant")

	checked, err := less.In(Enforced)
	require.NoError(t, err)
	_, err = checked.Without(Revocation{Certificate: "a"})
	require.ErrorContains(t, err, "nobody could change the grants")
	audited, err := checked.In(Audit)
	require.NoError(t, err)
	require.False(t, audited.Rules(nil).Enforced)
	audited, err = audited.Without(Revocation{Certificate: "a"})
	require.NoError(t, err)
	_, err = audited.In(Enforced)
	require.ErrorContains(t, err, "no certificate has the right admin")
	none, err := audited.Without(Revocation{Certificate: "b"})
	require.NoError(t, err)
	require.Equal(t, Table{Grants: []Grant{}}, none)
	_, err = none.In(Audit)
	require.ErrorContains(t, err, "there is no grant yet")
	_, err = checked.In(Open)
	require.ErrorContains(t, err, "is no mode")
}

func TestInvalidGrants(t *testing.T) {
	for want, g := range map[string]Grant{
		"cannot be the name":  {Right: Read},
		"printable":           {Certificate: "a\nb", Right: Read},
		"1 to 128":            {Certificate: strings.Repeat("a", 129), Right: Read},
		`"own" is no right`:   {Certificate: "a", Right: "own"},
		"omit the keyspace":   {Certificate: "a", Right: Admin, Keyspace: "shop"},
		"has 257 bytes":       {Certificate: "a", Right: Read, Prefix: make([]byte, 257)},
		`"" is no right`:      {Certificate: "a"},
		"omit the keyspace a": {Certificate: "a", Right: Admin, Prefix: []byte("a")},
	} {
		_, err := Table{}.With(g)
		require.ErrorContains(t, err, want)
	}
}

// No key outside a grant is allowed, whichever range around it is asked for.
func FuzzRange(f *testing.F) {
	f.Add([]byte("r\x00\x00\x01img/"), []byte("r\x00\x00\x01img0"), []byte("r\x00\x00\x01img/7"), true, true)
	f.Add([]byte(""), []byte(""), []byte("x\x00\x00\x02"), false, false)
	var all Table
	for _, g := range []Grant{
		{Certificate: "a", Right: Read, Keyspace: "shop", Prefix: []byte("img/")},
		{Certificate: "a", Right: Write, Keyspace: "bank"},
		{Certificate: "a", Right: Read, Prefix: []byte("img/")},
		{Certificate: "a", Right: Read},
	} {
		all, _ = all.With(g)
	}
	all, _ = all.In(Audit)
	rules := all.Rules(names).Of("a")
	f.Fuzz(func(t *testing.T, start, end, key []byte, v2, raw bool) {
		use := Use{V2: v2, Raw: raw}
		within := string(start) <= string(key) && (len(end) == 0 || string(key) < string(end))
		if within && rules.CheckRange(use, start, end) == nil {
			require.NoError(t, rules.CheckKey(use, key))
		}
	})
}
