package commands

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

func rightsOf(name string) *access.Rights {
	return access.Table{Mode: access.Enforced, Grants: []access.Grant{
		{Certificate: "reports", Right: access.Read, Keyspace: "shop"},
		{Certificate: "shop", Right: access.Write, Keyspace: "shop"},
	}}.Rules(map[uint32]string{1: "shop"}).Of(name)
}

var shopKey = append(keyspace.Prefix(keyspace.Txn, 1), 'k')

// usesOf returns the keys that a request names; nil stands for a request without a command.
func usesOf(req request.Request) request.Uses {
	if req == nil {
		return request.Uses{}
	}
	return NewTask(&request.Rules{Limits: request.Limits{}.WithDefaults()}, req, time.Time{}).Uses
}

// Each command names its keys, also if its request is invalid.
func TestWhatRequestsName(t *testing.T) {
	a, b, c := []byte("a"), []byte("b"), []byte("c")
	ab, onlyA, onlyC := [][]byte{a, b}, [][]byte{a}, [][]byte{c}
	mutations, pairs := []*kvrpcpb.Mutation{{Key: a}, {Key: b}}, []*kvrpcpb.KvPair{{Key: a}, {Key: b}}
	up, down := []request.KeyRange{{Start: a, End: b}}, []request.KeyRange{{Start: a, End: b, Reverse: true}}
	ends := request.Uses{Keys: onlyA, AnyMode: true, Ends: true}
	forReaders := request.Uses{Keys: onlyA, AnyMode: true, Ends: true, ForReaders: true}
	for req, want := range map[request.Request]request.Uses{
		&kvrpcpb.RawGetRequest{Key: a}:                                                     {Keys: onlyA},
		&kvrpcpb.RawGetKeyTTLRequest{Key: a}:                                               {Keys: onlyA},
		&kvrpcpb.RawPutRequest{Key: a, Ttl: 1}:                                             {Keys: onlyA, Adds: 1},
		&kvrpcpb.RawDeleteRequest{Key: a}:                                                  {Keys: onlyA},
		&kvrpcpb.RawCASRequest{Key: a, Value: b}:                                           {Keys: onlyA, Adds: 2},
		&kvrpcpb.RawCASRequest{Key: a, Delete: true}:                                       {Keys: onlyA},
		&kvrpcpb.RawBatchGetRequest{Keys: ab}:                                              {Keys: ab},
		&kvrpcpb.RawBatchPutRequest{Pairs: pairs}:                                          {Keys: ab, Adds: 2},
		&kvrpcpb.RawBatchDeleteRequest{Keys: ab}:                                           {Keys: ab},
		&kvrpcpb.RawScanRequest{StartKey: b, EndKey: a, Reverse: true}:                     {Ranges: down},
		&kvrpcpb.RawDeleteRangeRequest{StartKey: a, EndKey: b}:                             {Ranges: up},
		&kvrpcpb.RawChecksumRequest{Ranges: []*kvrpcpb.KeyRange{{StartKey: a, EndKey: b}}}: {Ranges: up},
		&kvrpcpb.RawBatchScanRequest{Ranges: []*kvrpcpb.KeyRange{{StartKey: a}, {StartKey: b}}}: {
			Ranges: append(up, request.KeyRange{Start: b}),
		},

		&kvrpcpb.GetRequest{Key: a}:                         {Keys: onlyA},
		&kvrpcpb.BatchGetRequest{Keys: ab}:                  {Keys: ab},
		&kvrpcpb.ScanRequest{StartKey: a, EndKey: b}:        {Ranges: up, OmitsKeyspaces: true},
		&kvrpcpb.ScanLockRequest{StartKey: a, EndKey: b}:    {Ranges: up, AnyMode: true},
		&kvrpcpb.DeleteRangeRequest{StartKey: a, EndKey: b}: {Ranges: up},
		&kvrpcpb.MvccGetByKeyRequest{Key: a}:                {Keys: onlyA, AnyMode: true},
		&kvrpcpb.MvccGetByStartTsRequest{}:                  {},

		&kvrpcpb.PessimisticLockRequest{Mutations: mutations, PrimaryLock: c}: {Keys: ab, Others: onlyC},
		&kvrpcpb.PrewriteRequest{Mutations: mutations, PrimaryLock: a, Secondaries: onlyC}: {
			Keys: ab, Others: [][]byte{c, a}, Adds: 2,
		},

		&kvrpcpb.CommitRequest{Keys: onlyA}:              ends,
		&kvrpcpb.BatchRollbackRequest{Keys: onlyA}:       ends,
		&kvrpcpb.PessimisticRollbackRequest{Keys: onlyA}: ends,
		&kvrpcpb.CheckSecondaryLocksRequest{Keys: onlyA}: ends,
		&kvrpcpb.CleanupRequest{Key: a}:                  ends,
		&kvrpcpb.TxnHeartBeatRequest{PrimaryLock: a}:     ends,
		&kvrpcpb.CheckTxnStatusRequest{PrimaryKey: a}:    forReaders,
		&kvrpcpb.ResolveLockRequest{Keys: onlyA}:         forReaders,

		&kvrpcpb.ResolveLockRequest{TxnInfos: []*kvrpcpb.TxnInfo{{}}}: {AnyMode: true, Ends: true},
	} {
		require.Equal(t, want, usesOf(req), "%T", req)
	}
}

// Only a client that may write determines the kind of data of an unused cluster.
func TestOnlyWritersClaimACluster(t *testing.T) {
	claimed := false
	g := Gate{Data: func(_ context.Context, _ registration.Data, claim bool) (registration.Data, error) {
		claimed = claimed || claim
		return "", nil
	}}
	admit := func(name string, body request.Request) error {
		_, err := g.Admit(t.Context(), &Applicant{
			Version: keyspace.V2, Mode: keyspace.Txn, Rights: rightsOf(name), Writes: true, Claims: true, Uses: usesOf(body),
		})
		return err
	}
	for _, name := range []string{"guest", "reports"} {
		require.ErrorContains(t, admit(name, &kvrpcpb.RawBatchPutRequest{}), "may not write any keys")
		require.ErrorContains(t, admit(name, nil), "may not write any keys", "the beginning of a bulk load")
	}
	require.NoError(t, admit("reports", &kvrpcpb.CheckTxnStatusRequest{PrimaryKey: shopKey}))
	require.False(t, claimed)
	require.NoError(t, admit("shop", nil))
	require.True(t, claimed)
}

// A disabled keyspace gives its clients nothing, whichever version they use. Its transactions can still end,
// and the cluster's own tools still reach it.
func TestADisabledKeyspaceIsNotRead(t *testing.T) {
	g := newLimited(registration.Keyspace{ID: 1, Name: "shop", Disabled: true})
	region := &metapb.Region{}
	region.StartKey, region.EndKey = keyspace.Range(keyspace.Txn, 1)
	admit := func(version keyspace.Layout, rights *access.Rights, body request.Request) error {
		q := &Applicant{Version: version, Mode: keyspace.Txn, Rights: rights, Uses: usesOf(body)}
		a, err := g.Admit(t.Context(), q)
		if err == nil && a.NeedsRegion {
			err = g.CheckRegion(q, region)
		}
		return err
	}
	for _, body := range []request.Request{
		&kvrpcpb.MvccGetByKeyRequest{Key: shopKey}, &kvrpcpb.MvccGetByStartTsRequest{},
		&kvrpcpb.ScanLockRequest{StartKey: shopKey, EndKey: keyspace.Prefix(keyspace.Txn, 2)}, nil,
	} {
		require.ErrorContains(t, admit(keyspace.V2, nil, body), `keyspace "shop" is disabled`, "%T", body)
		require.ErrorContains(t, admit(keyspace.V1, rightsOf("shop"), body), `keyspace "shop" is disabled`, "%T", body)
		require.NoError(t, admit(keyspace.V1, nil, body), "%T", body)
	}
	commit := &kvrpcpb.CommitRequest{Keys: [][]byte{shopKey}}
	settles := &kvrpcpb.GetRequest{Context: &kvrpcpb.Context{TxnSource: atomicpb.OnlyVersion}, Key: shopKey}
	for _, body := range []request.Request{commit, &kvrpcpb.ResolveLockRequest{}, settles} {
		require.NoError(t, admit(keyspace.V2, rightsOf("shop"), body), "%T", body)
	}
}

// The admission of a point command allocates nothing, also with grants.
func TestAdmittingAPointAllocatesNothing(t *testing.T) {
	g, rights, ctx := Gate{}, rightsOf("shop"), t.Context()
	require.Zero(t, testing.AllocsPerRun(10, func() {
		q := Applicant{Version: keyspace.V2, Mode: keyspace.Txn, Rights: rights, Writes: true, Key: shopKey, Point: true}
		if _, err := g.Admit(ctx, &q); err != nil {
			t.Fatal(err)
		}
	}))
}
