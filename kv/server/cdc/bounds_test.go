package cdc

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

func TestStoredBounds(t *testing.T) {
	stored := func(key string) string { return string(keys.EncodeBytes(nil, []byte(key))) }
	const tenant, next = "x\x00\x00\x01", "x\x00\x00\x02"
	for sent, want := range map[[2]string][2]string{
		{"customers/", "customers0"}: {stored("customers/"), stored("customers0")},
		{"customers/", ""}:           {stored("customers/"), ""},
		{"", "customers0"}:           {"", stored("customers0")},
		{stored("a"), stored("b")}:   {stored("a"), stored("b")},
		{tenant, next}:               {stored(tenant), stored(next)},
		{tenant, stored(next)}:       {stored(tenant), stored(next)},
	} {
		from, to := storedBounds([]byte(sent[0]), []byte(sent[1]))
		require.Equal(t, want, [2]string{string(from), string(to)}, "%q", sent)
	}
}

// A feed has every key between bounds that cannot be decoded.
func FuzzStoredBounds(f *testing.F) {
	f.Add([]byte("customers/"), []byte("customers/7"), []byte("customers0"))
	f.Add([]byte("account\x00\x01"), []byte("account\x00\x02"), []byte("account\x00\xfe"))
	f.Fuzz(func(t *testing.T, start, key, end []byte) {
		within := func(start, key, end []byte) bool {
			return bytes.Compare(start, key) <= 0 && (len(end) == 0 || bytes.Compare(key, end) < 0)
		}
		from, to := storedBounds(start, end)
		if within(start, key, end) && (!isStored(start) || !isStored(end)) && !keyspace.IsBoundary(end) {
			require.True(t, within(from, keys.AppendTimestamp(keys.EncodeBytes(nil, key), 1), to))
		}
	})
}
