package keys

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// The versions of a key sort from the newest to the oldest, and before those of the next key.
func TestVersionsSortByKeyThenFromTheNewest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(name string) ([]byte, uint64) {
			return rapid.SliceOfN(rapid.ByteRange(0, 2), 0, 10).Draw(t, name), rapid.Uint64().Draw(t, name+" ts")
		}
		a, at := draw("a")
		b, bt := draw("b")
		versions := [2][]byte{Version(EncodeBytes(nil, a), at), Version(EncodeBytes(nil, b), bt)}
		want := bytes.Compare(a, b)
		if want == 0 && at != bt {
			want = map[bool]int{true: -1, false: 1}[at > bt]
		}
		require.Equal(t, want, bytes.Compare(versions[0], versions[1]))
		encoded, ts, err := SplitVersion(versions[0])
		require.NoError(t, err)
		require.Equal(t, at, ts)
		key, err := DecodeKey(encoded)
		require.NoError(t, err)
		require.True(t, bytes.Equal(a, key))
	})
	for _, bad := range [][]byte{nil, []byte("short"), Version(EncodeBytes(nil, []byte("k")), 1)} {
		_, err := DecodeKey(bad)
		require.ErrorContains(t, err, "malformed memcomparable bytes")
	}
	_, _, err := SplitVersion([]byte("short"))
	require.ErrorContains(t, err, "must be at least 8 bytes long")
}

func drawBytes(t *rapid.T, name string) []byte {
	if rapid.Bool().Draw(t, "no "+name) {
		return nil
	}
	return rapid.SliceOfN(rapid.Byte(), 0, 3).Draw(t, name)
}

// A record is read as it was written, whatever fields it has. A missing value is not an empty one.
func TestRecordsKeepTheirFields(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		number := rapid.OneOf(rapid.Just(uint64(0)), rapid.Uint64())
		l := Lock{
			Kind:    rapid.SampledFrom([]Kind{KindPut, KindDelete, KindLock, KindPessimistic}).Draw(t, "kind"),
			Primary: []byte("primary"), StartTS: number.Draw(t, "start"), TTL: number.Draw(t, "ttl"),
			TxnSize: number.Draw(t, "size"), ForUpdateTS: number.Draw(t, "for update"),
			MinCommitTS: number.Draw(t, "min commit"),
			Value:       drawBytes(t, "value"), AsyncCommit: rapid.Bool().Draw(t, "async"),
			Generation: number.Draw(t, "generation"),
			LastChange: LastChange{
				CommitTS: number.Draw(t, "last"), Versions: uint64(rapid.Uint32().Draw(t, "versions")),
				Region: uint64(rapid.Uint32().Draw(t, "region")),
			},
		}
		flag := rapid.Bool().Draw(t, "flag")
		l.Permanent, l.LockedWithConflict = flag && l.Kind == KindPut, flag && l.Kind != KindPut
		for range rapid.IntRange(0, 2).Draw(t, "secondaries") {
			l.Secondaries = append(l.Secondaries, []byte("secondary"))
		}
		got, err := DecodeLock(l.AppendTo(nil))
		require.NoError(t, err)
		require.Equal(t, l, got)

		w := Write{
			Kind: rapid.SampledFrom([]Kind{KindPut, KindDelete, KindLock, KindRollback}).Draw(t, "kind"), StartTS: l.StartTS,
			Value: l.Value, OverlappedRollback: l.AsyncCommit, LastChange: l.LastChange,
		}
		w.Permanent, w.Protected = flag && w.Kind == KindPut, flag && w.Kind != KindPut
		back, err := DecodeWrite(w.AppendTo(nil))
		require.NoError(t, err)
		require.Equal(t, w, back)
	})
}

func TestRecordsOfLaterReleasesAreRefused(t *testing.T) {
	good := (&Write{Kind: KindPut, StartTS: 5, Value: []byte("v")}).AppendTo(nil)
	for reason, spoil := range map[string]func(b []byte) []byte{
		"must begin with version 1":          func(b []byte) []byte { b[0] = 2; return b },
		"a later release may have written":   func(b []byte) []byte { b[2] = 1 << 4; return b },
		"has the kind 'S'":                   func(b []byte) []byte { b[1] = 'S'; return b },
		"ends within a byte string":          func(b []byte) []byte { return b[:len(b)-1] },
		"ends within a number":               func(b []byte) []byte { return b[:3] },
		"has 1 more bytes":                   func(b []byte) []byte { return append(b, 0) },
		"malformed commit record 01: must b": func(b []byte) []byte { return b[:1] },
	} {
		_, err := DecodeWrite(spoil(bytes.Clone(good)))
		require.ErrorContains(t, err, reason)
	}
}

// If a decoder accepts a record, encoding it loses no field. So a record can be read, changed and written
// again.
func FuzzDecodeRecords(f *testing.F) {
	f.Add((&Lock{
		Kind: KindPut, Primary: []byte("p"), StartTS: 1, TTL: 3, Value: []byte("v"),
		Secondaries: [][]byte{{1}},
	}).AppendTo(nil))
	f.Add((&Write{Kind: KindLock, StartTS: 1, Protected: true, LastChange: LastChange{2, 3, 4}}).AppendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if l, err := DecodeLock(b); err == nil {
			again, err := DecodeLock(l.AppendTo(nil))
			require.NoError(t, err)
			require.Equal(t, l, again)
		}
		if w, err := DecodeWrite(b); err == nil {
			again, err := DecodeWrite(w.AppendTo(nil))
			require.NoError(t, err)
			require.Equal(t, w, again)
		}
	})
}
