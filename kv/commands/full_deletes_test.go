package commands

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/receipt"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestAFullKeyspaceSlowsTheDeletesOfTransactions(t *testing.T) {
	shop := shopWith(registration.KeyspaceLimits{Space: 1000})
	g, start := newLimited(shop), uint64(0)
	deletes := func() (admitted int) {
		for range 5000 {
			start++
			admitted += g.admitted(t, 1, &kvrpcpb.PrewriteRequest{
				Mutations: mutation(kvrpcpb.Op_Del), PrimaryLock: shopKey, StartVersion: start,
			})
		}
		return admitted
	}
	stored, _ := keyspace.Range(keyspace.Txn, shop.ID)
	require.False(t, g.Restrictions.Table().Full(stored))
	require.Equal(t, 5000, deletes())

	shop.Full = true
	g.hear(shop)
	require.True(t, g.Restrictions.Table().Full(stored))
	perSecond := leastDeleteRate / sizeOfRecords(shopKeys)
	require.InDelta(t, perSecond, deletes(), 1)
	require.Equal(t, 5000, g.admitted(t, 5000, &kvrpcpb.RawDeleteRequest{Key: shopRaw}))
	g.now += time.Second
	require.InDelta(t, perSecond, deletes(), 1)
}

func TestAFullKeyspaceAcceptsSmallReceiptsAtTheRateOfDeletes(t *testing.T) {
	shop := shopWith(registration.KeyspaceLimits{Space: 1000})
	shop.Full = true
	g, start := newLimited(shop), uint64(0)
	put := func(key string, size int) *kvrpcpb.Mutation {
		return &kvrpcpb.Mutation{Key: append(keyspace.Prefix(keyspace.Txn, shop.ID), key...), Value: make([]byte, size)}
	}
	prewrite := func(all ...*kvrpcpb.Mutation) *kvrpcpb.PrewriteRequest {
		start++
		return &kvrpcpb.PrewriteRequest{Mutations: all, PrimaryLock: shopKey, StartVersion: start}
	}
	small := put(receipt.Prefix+"a", 100)
	require.NoError(t, g.admit(t, prewrite(mutation(kvrpcpb.Op_Del)[0], small)))
	for name, req := range map[string]*kvrpcpb.PrewriteRequest{
		"a large one":    prewrite(put(receipt.Prefix+"a", receipt.MaxSmall)),
		"two of them":    prewrite(small, put(receipt.Prefix+"b", 100)),
		"beside a value": prewrite(put("k", 1), small),
	} {
		require.ErrorContains(t, g.admit(t, req), "is full", name)
	}
	g.now += time.Second
	alone := 0
	for range 1000 {
		alone += g.admitted(t, 1, prewrite(small))
	}
	require.InDelta(t, leastDeleteRate/(2*len(small.Key)+len(small.Value)+recordOverhead), alone, 1)
}
