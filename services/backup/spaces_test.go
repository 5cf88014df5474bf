package backup

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

const samples = "../../test/compat/testdata/backups/"

// withKeyspaces returns the manifest of a backup of the keyspaces DEFAULT, shop and bank, without files.
func withKeyspaces() *Manifest {
	return &Manifest{
		Format: 2, Data: registration.KeyspaceData, Began: time.Unix(1, 0).UTC(),
		Keyspaces: []api.Keyspace{
			{ID: 0, Name: "DEFAULT", State: api.KeyspaceEnabled},
			{ID: 1, Name: "shop", State: api.KeyspaceEnabled},
			{ID: 7, Name: "bank", State: api.KeyspaceDisabled},
		},
	}
}

// Each key that a client can write lies in one area of a backup, and this area belongs to the client's space.
func TestAreas(t *testing.T) {
	m := withKeyspaces()
	areas := m.areas()
	for i, a := range areas[1:] {
		require.LessOrEqual(t, bytes.Compare(areas[i].End, a.Start), 0)
	}
	old := space{data: registration.TxnData}
	raw, txn := space{registration.RawData, "shop", 1}, space{registration.TxnData, "bank", 7}
	for _, tc := range []struct {
		space
		key string
	}{
		{old, "a"},
		{old, "q\xff\xff\xff\xff\xff\xff\xff\xff"},
		{old, "s"},
		{old, "w\xff"},
		{old, "y"},
		{old, "\xff"},
		{raw, ""},
		{raw, "\x00"},
		{raw, "\xff\xff\xff\xff\xff"},
		{txn, "a"},
		{txn, "\xff\xff\xff\xff\xff"},
	} {
		var found []space
		stored := tc.stored([]byte(tc.key))
		for _, a := range areas {
			if a.Contains(stored) {
				found = append(found, a.space)
			}
		}
		require.Equal(t, []space{tc.space}, found, "%q", tc.key)
	}
	require.Len(t, m.missing(), len(areas))
	m.Keyspace, m.Keyspaces = "shop", m.Keyspaces[1:2]
	start, end := keyspace.Range(keyspace.Raw, 1)
	require.Equal(t, area{raw, keyrange.Range{Start: start, End: end}}, m.areas()[0])
	require.Len(t, m.areas(), 2)
}

// A user's key is the same in each space, and its order too.
func TestStoredKeys(t *testing.T) {
	buf := []byte("used before")
	for _, s := range []space{
		{data: registration.RawData},
		{data: registration.TxnData},
		{registration.RawData, "shop", 1},
		{registration.TxnData, "shop", keyspace.MaxID},
	} {
		var last []byte
		for i, key := range []string{"", "\x00", "a", "a\x00", "eight by", "eight bytes", "r", "\xff\xff"} {
			stored := bytes.Clone(s.stored([]byte(key)))
			got, err := s.user(&buf, stored)
			require.NoError(t, err)
			require.Equal(t, key, string(got))
			require.True(t, i == 0 || bytes.Compare(last, stored) < 0)
			last = stored
		}
	}
	bank := space{registration.RawData, "bank", 2}
	_, err := bank.user(&buf, space{registration.RawData, "shop", 1}.stored([]byte("a")))
	require.ErrorContains(t, err, `does not belong to keyspace "bank"`)
	_, err = bank.user(&buf, []byte("a"))
	require.Error(t, err)
}

func FuzzUserKey(f *testing.F) {
	shop := space{registration.TxnData, "shop", 1}
	f.Add(shop.stored([]byte("apples")))
	f.Fuzz(func(t *testing.T, stored []byte) {
		var buf []byte
		if key, err := shop.user(&buf, stored); err == nil {
			require.True(t, bytes.HasPrefix(stored, shop.stored(key)))
		}
	})
}

// The list of keyspaces determines which files a backup must have, so a wrong one is refused.
func TestKeyspacesOfManifests(t *testing.T) {
	whole := func() *Manifest {
		m := withKeyspaces()
		for _, a := range m.areas() {
			m.add(File{Name: string(a.data) + a.keyspace + string(a.Start), Start: a.Start, End: a.End})
		}
		for i := range m.Files {
			m.Files[i].Name = string(rune('a' + i))
		}
		return m
	}
	check := func(change func(*Manifest)) error {
		m := whole()
		m.Ended = time.Unix(2, 0).UTC()
		change(m)
		text, err := seal(m)
		require.NoError(t, err)
		read, err := parse(text)
		if err == nil {
			require.Equal(t, "shop", read.Files[2].rows.keyspace)
		}
		return err
	}
	require.NoError(t, check(func(*Manifest) {}))
	for want, change := range map[string]func(*Manifest){
		"have the ID 7":                     func(m *Manifest) { m.Keyspaces[1].ID = 7 },
		"have the ID 16777215":              func(m *Manifest) { m.Keyspaces[2].ID = keyspace.MaxID + 1 },
		"two keyspaces are named":           func(m *Manifest) { m.Keyspaces[1].Name = "bank" },
		`it has keyspace "shop" alone`:      func(m *Manifest) { m.Keyspace = "shop" },
		"it has keyspaces and raw data":     func(m *Manifest) { m.Data = registration.RawData },
		"belong to none of the keyspaces":   func(m *Manifest) { m.Keyspaces = m.Keyspaces[:2] },
		"no file has the keys from 720000":  func(m *Manifest) { m.Files = append(m.Files[:2], m.Files[3:]...) },
		"no file has the keys from 7900000": func(m *Manifest) { m.Files = m.Files[:len(m.Files)-1] },
	} {
		require.ErrorContains(t, check(change), want)
	}
}

// The rows of a backup without keyspaces have the sums in a keyspace that its stores will compute.
func TestRowsThatMoveIntoAKeyspace(t *testing.T) {
	for _, tc := range []struct {
		backup string
		mode   keyspace.Mode
	}{{"raw", keyspace.Raw}, {"transactional", keyspace.Txn}} {
		const id = 5
		r := &restoring{
			chain: mustOpen(t, samples+tc.backup), ids: map[string]uint32{"shop": id},
			RestoreOptions: RestoreOptions{Step: func(string) {}},
		}
		var want backup.Sum
		for _, cf := range engine.DataCFs {
			require.NoError(t, newSource(t.Context(), r.chain[0], r.chain[0].Files, cf).all(func(row Row) error {
				want.AddRow(0, keys.EncodeBytes(nil, append(keyspace.Prefix(tc.mode, id), row.Key...)), row.Value)
				return nil
			}))
		}
		require.NotZero(t, want.Rows)
		r.Keyspace = "shop"
		require.NoError(t, r.plan(t.Context()))
		parts := r.parts()
		require.Equal(t, Total{Sum: want}, totalOf(parts))
		start, end := keyspace.Range(tc.mode, id)
		require.EqualValues(t, start, parts[0].Start)
		require.EqualValues(t, end, parts[len(parts)-1].End)
		require.Equal(t, []space{{r.chain[0].Data, "shop", id}}, r.targets())
	}
	r := &restoring{chain: mustOpen(t, samples+"raw"), RestoreOptions: RestoreOptions{Keyspace: "shop"}}
	require.ErrorContains(t, r.chooseKeyspace(t.Context()), "raw keys in the column family write")
	r.chain = mustOpen(t, samples+"transactional", samples+"transactional-later")
	require.ErrorContains(t, r.chooseKeyspace(t.Context()), "--keyspace needs one full backup")
}

// A restore ends the interrupted ones that would write the same keys, and no other.
func TestMarksOfRestores(t *testing.T) {
	all, shop, bank := mark{backup: "0a"}, mark{backup: "0a", keyspace: "shop", until: 7}, mark{backup: "1b", keyspace: "bank"}
	prefix := func(to string) mark { return mark{backup: "0a", keyspace: "shop", from: "ff", to: to, until: 9} }
	require.Equal(t, "shoal-restore-1b.bank", bank.String(), "as in earlier releases")
	for _, m := range []mark{all, shop, bank, prefix(""), prefix("61")} {
		parsed, ok := parseMark(m.String())
		require.True(t, ok)
		require.Equal(t, m, parsed)
		require.True(t, all.overlaps(m) && m.overlaps(all) && m.overlaps(m))
	}
	require.False(t, shop.overlaps(bank))
	require.True(t, shop.overlaps(prefix("61")) && prefix("6162").overlaps(prefix("61")))
	require.False(t, prefix("62").overlaps(prefix("61")))
	_, ok := parseMark("shoal-backup-0a")
	require.False(t, ok)
}
