package mvcc

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
)

// Stage 4A of the staged suites (docs/internals/course.md): versions of a key, its lock, and reads at a
// timestamp.

func TestEncodeKey4A(t *testing.T) {
	newer, older, next := keys.Version(key, 9), keys.Version(key, 8), keys.Version(keys.EncodeBytes(nil, []byte("k\x00")),
		9)
	require.Negative(t, bytes.Compare(newer, older))
	require.Negative(t, bytes.Compare(older, next))
}

func TestDecodeKey4A(t *testing.T) {
	encoded, ts, err := keys.SplitVersion(keys.Version(key, 9))
	require.NoError(t, err)
	require.Equal(t, uint64(9), ts)
	user, err := keys.DecodeKey(encoded)
	require.NoError(t, err)
	require.Equal(t, "k", string(user))
}

// longValue does not fit into a lock.
var longValue = strings.Repeat("x", keys.MaxShortValue+1)

// locked returns data with a lock of transaction 10 on the key.
func locked(t *testing.T, value string) *data {
	d := newData(t)
	d.in(10, func(txn *Txn) { txn.PutLock(key, &keys.Lock{Kind: keys.KindPut, StartTS: 10}, []byte(value)) })
	return d
}

// stored returns what is stored under a key.
func (d *data) stored(cf engine.CF, key []byte) (value []byte) {
	d.in(1, func(txn *Txn) {
		var err error
		value, err = txn.snap.Get(cf, key)
		require.NoError(d.t, err)
	})
	return value
}

func TestPutLock4A(t *testing.T) { require.NotNil(t, locked(t, "a").stored(engine.Lock, key)) }

func TestPutWrite4A(t *testing.T) {
	d := newData(t)
	d.write(keys.KindPut, 10, 12, "a")
	require.NotNil(t, d.stored(engine.Write, keys.Version(key, 12)))
	require.Nil(t, d.stored(engine.Lock, key))
}

func TestPutValue4A(t *testing.T) {
	require.Equal(t, longValue, string(locked(t, longValue).stored(engine.Default, keys.Version(key, 10))))
}

func TestGetLock4A(t *testing.T) {
	locked(t, "a").in(11, func(txn *Txn) {
		l, err := txn.Lock(key)
		require.NoError(t, err)
		require.Equal(t, uint64(10), l.StartTS)
	})
}

func TestDeleteLock4A(t *testing.T) {
	d := locked(t, "a")
	d.in(10, func(txn *Txn) { txn.Unlock(key) })
	require.Nil(t, d.stored(engine.Lock, key))
}

func TestDeleteValue4A(t *testing.T) {
	d := locked(t, longValue)
	d.rollBack(10, false)
	require.Nil(t, d.stored(engine.Default, keys.Version(key, 10)))
}

// reads checks the value that is visible at a timestamp after a put of "a" at 12, and possibly a second
// change at 22.
func reads(t *testing.T, second keys.Kind, at uint64, want string) {
	t.Helper()
	d := newData(t)
	d.write(keys.KindPut, 10, 12, "a")
	if second != 0 {
		d.write(second, 20, 22, "b")
	}
	got, _ := d.get(at)
	require.Equal(t, want, got)
}

func TestGetValueSimple4A(t *testing.T)         { reads(t, 0, 13, "a") }
func TestGetValueTooEarly4A(t *testing.T)       { reads(t, 0, 11, "") }
func TestGetValueOverwritten4A(t *testing.T)    { reads(t, keys.KindPut, 22, "b") }
func TestGetValueNotOverwritten4A(t *testing.T) { reads(t, keys.KindPut, 21, "a") }
func TestGetValueDeleted4A(t *testing.T)        { reads(t, keys.KindDelete, 22, "") }
func TestGetValueNotDeleted4A(t *testing.T)     { reads(t, keys.KindDelete, 21, "a") }

func TestGetValueMissing4A(t *testing.T) {
	value, _ := newData(t).get(10)
	require.Empty(t, value)
}

func TestCurrentWrite4A(t *testing.T) {
	d := newData(t)
	d.write(keys.KindPut, 10, 12, "a")
	d.write(keys.KindPut, 20, 22, "b")
	require.Equal(t, Outcome{CommitTS: 12}, d.outcome(10))
	require.Equal(t, Outcome{}, d.outcome(11))
}

func TestMostRecentWrite4A(t *testing.T) {
	d := newData(t)
	d.write(keys.KindPut, 10, 12, "a")
	d.write(keys.KindDelete, 20, 22, "")
	d.in(30, func(txn *Txn) {
		newest, err := txn.Newest(key, keys.MaxTimestamp)
		require.NoError(t, err)
		require.Equal(t, uint64(22), newest.CommitTS)
	})
}
