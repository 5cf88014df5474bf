package commands

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/receipt"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestLeasesHaveAllowancesBesideTheLimits(t *testing.T) {
	shop := shopWith(registration.KeyspaceLimits{Space: 1000, Requests: 1})
	shop.Full = true
	g, start := newLimited(shop), uint64(0)
	admit := func(source string, req request.Request) error {
		q := applicantOf(keyspace.V2, req)
		q.Source = source
		_, err := g.Admit(t.Context(), q)
		return err
	}
	puts := func(size int, keys ...string) *kvrpcpb.PrewriteRequest {
		start++
		req := &kvrpcpb.PrewriteRequest{PrimaryLock: shopKey, StartVersion: start}
		for _, key := range keys {
			stored := append(keyspace.Prefix(keyspace.Txn, shop.ID), key...)
			req.Mutations = append(req.Mutations, &kvrpcpb.Mutation{Key: stored, Value: make([]byte, size)})
		}
		return req
	}
	const a, b = receipt.LeasePrefix + "a", receipt.LeasePrefix + "b"
	get := &kvrpcpb.GetRequest{Key: shopKey, Version: 1}
	require.Equal(t, 1, g.admitted(t, 2, get), "the keyspace has used up its rate")
	require.ErrorContains(t, admit("", puts(30, a, b)), "is full")
	require.ErrorContains(t, admit(receipt.Renewal, puts(30, a, "user")), "is full")
	require.ErrorContains(t, admit(receipt.Renewal, puts(receipt.MaxLeaseRow, a, b)), "is full")

	renewals := 0
	for renewals < allowanceRate && admit(receipt.Renewal, puts(30, a, b)) == nil {
		renewals++
	}
	require.InDelta(t, 600, renewals, 100)
	g.hear(shop)
	require.ErrorContains(t, admit(receipt.Renewal, puts(30, a, b)), "above its limit", "so the client repeats it")
	require.NoError(t, admit(receipt.Expiry, get))
	g.now += time.Second / 10
	require.NoError(t, admit(receipt.Renewal, puts(30, a, b)))
}
