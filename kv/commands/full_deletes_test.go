package commands

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/keyspace"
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
