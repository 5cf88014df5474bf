package dashboard_test

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/tuple"
)

type printed struct {
	Printed struct{ Boundaries []struct{ Key string } }
}

// A raw key may look like an encoded one.
func TestBoundariesAreUsersKeys(t *testing.T) {
	for _, tc := range []struct {
		data         registration.Data
		stored, want string
	}{
		{registration.RawData, "größe", "größe"},
		{registration.RawData, encoded("order"), `order\x00\x00\x00\xfc`},
		{registration.TxnData, encoded(string(tuple.Pack("order", 65))), `\("order",65)`},
		{registration.TxnData, "order", "(stored as) order"},
		{registration.TxnData, encoded("order/17/cut")[:9], "order/17…"},
		{registration.TxnData, encoded("r\x00\x00\x01a"), `r\x00\x00\x01a`},
		{"", encoded("order"), "order"},
		{"", "order", "order"},
		{registration.KeyspaceData, encoded("r\x00\x00\x01user/1"), "shop: user/1"},
		{registration.KeyspaceData, encoded("x\x00\x00\x01"), "shop: (first transactional key)"},
		{registration.KeyspaceData, encoded("r\x00\x00\x01"), "shop: (first raw key)"},
		{registration.KeyspaceData, encoded("r\x00\x00\x02"), "shop: (end)"},
		{registration.KeyspaceData, encoded("x\x00\x00\x07a"), "keyspace 7: a"},
		{registration.KeyspaceData, encoded("table"), "table"},
	} {
		f := newFake(4).divide(tc.data, tc.stored)
		f.overview.KeyspaceNames = map[uint32]string{1: "shop"}
		got := shows[printed](t, serve(t, func() dashboard.Source { return f }).URL+dashboard.API+"region/1")
		require.Equal(t, tc.want, got.Printed.Boundaries[0].Key, tc.data)
	}
}

// The text of a boundary finds the region that begins there.
func TestAPrintedKeyFindsItsRegion(t *testing.T) {
	keys := []string{string(tuple.Pack("order", 65)), "a  b", "a b+&#%", "größe\xff"}
	for data, store := range map[registration.Data]func(string) string{
		registration.RawData: func(key string) string { return key }, registration.TxnData: encoded,
	} {
		f := newFake(5).divide(data, store(keys[0]), store(keys[1]), store(keys[2]), store(keys[3]))
		api := serve(t, func() dashboard.Source { return f }).URL + dashboard.API
		for i, b := range shows[printed](t, api+"strip").Printed.Boundaries[:len(keys)] {
			found := shows[struct{ Region struct{ ID int } }](t, api+"locate?key="+url.QueryEscape(b.Key))
			require.Equal(t, i+2, found.Region.ID, b.Key)
		}
	}
}
