package commands

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// limited is the gate of a cluster with keyspaces, with a clock that the test steps.
type limited struct {
	Gate
	now     time.Duration
	refused map[Limit]int
}

func newLimited(all ...registration.Keyspace) *limited {
	g := &limited{refused: make(map[Limit]int), now: time.Hour}
	g.Gate = Gate{Keyspaces: func() bool { return true }, Restrictions: &Restrictions{
		Now:     func() time.Duration { return g.now },
		Refused: func(_ string, limit Limit) { g.refused[limit]++ },
	}}
	g.hear(all...)
	return g
}

func (g *limited) hear(all ...registration.Keyspace) {
	g.Restrictions.Hear(&registration.Cluster{Data: registration.KeyspaceData, Keyspaces: all})
}

func applicantOf(version keyspace.Layout, req request.Request) *Applicant {
	rules := &request.Rules{Limits: request.Limits{}.WithDefaults()}
	task := NewTask(rules, req, time.Time{})
	_, mode := For(rules, req, time.Time{})
	return &Applicant{
		Version: version, Mode: mode, Uses: task.Uses, Writes: task.Latched() || task.Blind() || task.Uses.Ends,
	}
}

// admit lets a request succeed if it is admitted.
func (g *limited) admit(t *testing.T, req request.Request) error {
	a, err := g.Admit(t.Context(), applicantOf(keyspace.V2, req))
	a.Charge.Settle(&request.Task{})
	return err
}

// admitted returns how many of n equal requests are admitted.
func (g *limited) admitted(t *testing.T, n int, req request.Request) (ok int) {
	for range n {
		var busy *region.ServerIsBusyError
		if err := g.admit(t, req); err == nil {
			ok++
		} else {
			require.ErrorAs(t, err, &busy, "clients repeat it")
			require.ErrorContains(t, err, `keyspace "shop" is above its limit`)
		}
	}
	return ok
}

func shopWith(l registration.KeyspaceLimits) registration.Keyspace {
	return registration.Keyspace{ID: 1, Name: "shop", Limits: l}
}

var (
	shopRaw  = append(keyspace.Prefix(keyspace.Raw, 1), 'k')
	bankRaw  = append(keyspace.Prefix(keyspace.Raw, 2), 'k')
	shopKeys = [][]byte{shopKey}
	// endings are the requests that end transactions.
	endings = []request.Request{
		&kvrpcpb.CommitRequest{Keys: shopKeys}, &kvrpcpb.BatchRollbackRequest{Keys: shopKeys},
		&kvrpcpb.PessimisticRollbackRequest{Keys: shopKeys}, &kvrpcpb.TxnHeartBeatRequest{PrimaryLock: shopKey},
		&kvrpcpb.CheckTxnStatusRequest{PrimaryKey: shopKey}, &kvrpcpb.CheckSecondaryLocksRequest{Keys: shopKeys},
		&kvrpcpb.ResolveLockRequest{Keys: shopKeys}, &kvrpcpb.CleanupRequest{Key: shopKey},
	}
)

func mutation(op kvrpcpb.Op) []*kvrpcpb.Mutation { return []*kvrpcpb.Mutation{{Op: op, Key: shopKey}} }

func TestTheRateOfRequests(t *testing.T) {
	shop := shopWith(registration.KeyspaceLimits{Requests: 100})
	g, get := newLimited(shop), &kvrpcpb.RawGetRequest{Key: shopRaw}
	require.Equal(t, 100, g.admitted(t, 1000, get), "the tokens of one second")
	require.Equal(t, map[Limit]int{LimitRequests: 900}, g.refused)
	require.Equal(t, 1000, g.admitted(t, 1000, &kvrpcpb.RawGetRequest{Key: bankRaw}))
	for _, req := range endings {
		require.NoError(t, g.admit(t, req), "%T", req)
	}
	g.now += time.Second / 2
	require.Equal(t, 50, g.admitted(t, 1000, get), "refused requests have cost nothing")

	shop.Limits.Space = 1 << 30
	g.hear(shop, registration.Keyspace{ID: 2, Name: "bank", Disabled: true})
	require.Zero(t, g.admitted(t, 10, get), "other changes do not fill the bucket")

	g.now += time.Minute
	batch := &kvrpcpb.RawBatchGetRequest{Keys: make([][]byte, 300)}
	for i := range batch.Keys {
		batch.Keys[i] = shopRaw
	}
	require.Equal(t, 1, g.admitted(t, 10, batch), "a batch above the limit passes, and leaves a debt")
	g.now += 2 * time.Second
	require.Zero(t, g.admitted(t, 10, get))
	g.now += time.Second
	require.Equal(t, 100, g.admitted(t, 1000, get))

	g.hear(shopWith(registration.KeyspaceLimits{}))
	require.Nil(t, g.Restrictions.Table())
	require.Equal(t, 1000, g.admitted(t, 1000, get))
}

func TestBandwidths(t *testing.T) {
	g := newLimited(shopWith(registration.KeyspaceLimits{ReadBandwidth: 1000, WriteBandwidth: 1000}))
	put, get := &kvrpcpb.RawPutRequest{Key: shopRaw, Value: make([]byte, 95)}, &kvrpcpb.RawGetRequest{Key: shopRaw}
	require.Equal(t, 10, g.admitted(t, 100, put))
	require.Equal(t, 100, g.admitted(t, 100, &kvrpcpb.RawDeleteRequest{Key: shopRaw}))
	row := applicantOf(keyspace.V2, put)
	row.Staged = true
	_, err := g.Admit(t.Context(), row)
	require.NoError(t, err, "a bulk load is charged at its end")

	a, err := g.Admit(t.Context(), applicantOf(keyspace.V2, get))
	require.NoError(t, err)
	a.Reads.Take(5000)
	g.now += 4 * time.Second
	require.Zero(t, g.admitted(t, 5, get))
	require.Equal(t, 10, g.admitted(t, 10, put))
	g.now += time.Millisecond
	require.Equal(t, 5, g.admitted(t, 5, get))
	require.Equal(t, map[Limit]int{LimitWriteBandwidth: 90, LimitReadBandwidth: 5}, g.refused)
}

// A full keyspace rejects what adds data with a final error, and allows all that a deletion needs.
func TestAFullKeyspace(t *testing.T) {
	shop := shopWith(registration.KeyspaceLimits{Space: 1000})
	shop.Full = true
	g := newLimited(shop)
	for _, req := range []request.Request{
		&kvrpcpb.RawPutRequest{Key: shopRaw}, &kvrpcpb.RawCASRequest{Key: shopRaw},
		&kvrpcpb.RawBatchPutRequest{Pairs: []*kvrpcpb.KvPair{{Key: shopRaw}}},
		&kvrpcpb.PrewriteRequest{Mutations: mutation(kvrpcpb.Op_Put)},
		&kvrpcpb.PrewriteRequest{Mutations: append(mutation(kvrpcpb.Op_Del), mutation(kvrpcpb.Op_Insert)...)},
	} {
		failure := request.NewFailure(g.admit(t, req), 1)
		require.Contains(t, failure.Text, `keyspace "shop" is full: it has used its quota of 1000 bytes`, "%T", req)
	}
	for _, req := range append([]request.Request{
		&kvrpcpb.RawGetRequest{Key: shopRaw}, &kvrpcpb.RawDeleteRequest{Key: shopRaw},
		&kvrpcpb.RawCASRequest{Key: shopRaw, Delete: true}, &kvrpcpb.RawBatchDeleteRequest{Keys: [][]byte{shopRaw}},
		&kvrpcpb.RawDeleteRangeRequest{StartKey: shopRaw, EndKey: keyspace.Prefix(keyspace.Raw, 2)},
		&kvrpcpb.PrewriteRequest{Mutations: mutation(kvrpcpb.Op_Del)},
		&kvrpcpb.PessimisticLockRequest{Mutations: mutation(kvrpcpb.Op_PessimisticLock)},
		&kvrpcpb.RawPutRequest{Key: bankRaw},
	}, endings...) {
		require.NoError(t, g.admit(t, req), "%T", req)
	}
}

func TestSplitsOfALimitedKeyspace(t *testing.T) {
	shop := shopWith(registration.KeyspaceLimits{Space: 1000})
	g := newLimited(shop)
	split := func(key []byte, n int) error {
		q := &Applicant{Version: keyspace.V2, Mode: keyspace.Raw, Writes: true, Splits: true}
		for range n {
			q.Uses.Keys = append(q.Uses.Keys, key)
		}
		_, err := g.Admit(t.Context(), q)
		return err
	}
	require.NoError(t, split(shopRaw, 1000))
	require.ErrorContains(t, split(shopRaw, 1001), "at most 1000 regions more than its size needs")
	shop.Fragmented = true
	g.hear(shop)
	require.Error(t, split(shopRaw, 1))
	require.NoError(t, split(bankRaw, 1001))
}

// From the beginning of its deletion on, a keyspace gives its clients no answer at all.
func TestADeletedKeyspace(t *testing.T) {
	deleted := registration.KeyspaceIDs{{First: 1, Last: 1}}
	archived := []registration.Keyspace{{ID: 1, Name: "shop", Disabled: true, Archived: true}}
	const want = "keyspace does not exist: an administrator has deleted the keyspace with the ID 1"
	whole := &metapb.Region{}
	whole.StartKey, whole.EndKey = keyspace.Range(keyspace.Txn, 1)
	g := newLimited()
	for _, c := range []registration.Cluster{
		{Keyspaces: archived},
		{Keyspaces: archived, DeletedKeyspaces: deleted},
		{Keyspaces: []registration.Keyspace{{ID: 2, Name: "shop"}}, DeletedKeyspaces: deleted},
	} {
		c.Data = registration.KeyspaceData
		g.Restrictions.Hear(&c)
		for _, req := range append([]request.Request{
			&kvrpcpb.RawGetRequest{Key: shopRaw}, &kvrpcpb.RawPutRequest{Key: shopRaw},
			&kvrpcpb.ScanRequest{StartKey: keyspace.Prefix(keyspace.Txn, 2), EndKey: shopKey, Reverse: true},
		}, endings...) {
			require.EqualError(t, g.admit(t, req), want, "%T", req)
		}
		require.EqualError(t, g.CheckRegion(applicantOf(keyspace.V2, &kvrpcpb.ResolveLockRequest{}), whole), want)
		require.EqualError(t, g.Restrictions.Table().CheckKept(whole.StartKey), want, "a backup")
		require.NoError(t, g.admit(t, &kvrpcpb.RawPutRequest{Key: bankRaw}))
		_, err := g.Admit(t.Context(), applicantOf(keyspace.V1, endings[0]))
		require.NoError(t, err, "gc resolves the locks that are left")
	}
	require.Empty(t, g.Restrictions.Table().Archived())
	require.NoError(t, g.admit(t, &kvrpcpb.RawScanRequest{StartKey: []byte("r"), EndKey: []byte("s")}), "all keyspaces")
}

func TestTheSizesOfARequest(t *testing.T) {
	g := Gate{Limits: &request.Limits{MaxKeySize: 4, MaxScanRows: 5}}
	long := []byte("long!")
	lock := func(op kvrpcpb.Op, key []byte) []*kvrpcpb.Mutation { return []*kvrpcpb.Mutation{{Op: op, Key: key}} }
	const key, rows = "max key size exceeded, size: 5, limit: 4 (storage.max-key-size)",
		"max scan limit exceeded, size: 6, limit: 5 (server.max-scan-rows)"
	for req, want := range map[request.Request]string{
		&kvrpcpb.RawPutRequest{Key: long}:                                                  key,
		&kvrpcpb.RawDeleteRequest{Key: long}:                                               key,
		&kvrpcpb.RawCASRequest{Key: long}:                                                  key,
		&kvrpcpb.RawBatchDeleteRequest{Keys: [][]byte{nil, long}}:                          key,
		&kvrpcpb.RawDeleteRangeRequest{EndKey: long}:                                       key,
		&kvrpcpb.DeleteRangeRequest{StartKey: long}:                                        key,
		&kvrpcpb.PrewriteRequest{Mutations: lock(kvrpcpb.Op_Put, long)}:                    key,
		&kvrpcpb.PrewriteRequest{Mutations: lock(kvrpcpb.Op_Put, nil), PrimaryLock: long}:  key,
		&kvrpcpb.PessimisticLockRequest{Mutations: lock(kvrpcpb.Op_PessimisticLock, long)}: key,

		&kvrpcpb.RawScanRequest{Limit: 6}:          rows,
		&kvrpcpb.RawBatchScanRequest{EachLimit: 6}: rows,
		&kvrpcpb.ScanRequest{Limit: 6}:             rows,

		&kvrpcpb.ScanRequest{Limit: 5, StartKey: long}: "",
		&kvrpcpb.RawGetRequest{Key: long}:              "",
		&kvrpcpb.CommitRequest{Keys: [][]byte{long}}:   "",
	} {
		_, err := g.Admit(t.Context(), applicantOf(keyspace.V1, req))
		require.Equal(t, want, request.NewFailure(err, 1).Text, "%T", req)
	}
	put := &kvrpcpb.RawPutRequest{Key: append(keyspace.Prefix(keyspace.Raw, 1), bytes.Repeat([]byte{'k'}, 4)...)}
	_, err := g.Admit(t.Context(), applicantOf(keyspace.V2, put))
	require.NoError(t, err, "the prefix of a keyspace does not count")
}

func TestLimitsAllocateNothing(t *testing.T) {
	g, ctx := newLimited(shopWith(registration.KeyspaceLimits{Requests: 5, WriteBandwidth: 100})), t.Context()
	require.Zero(t, testing.AllocsPerRun(10, func() { // the last ones are refused
		q := Applicant{Version: keyspace.V2, Mode: keyspace.Raw, Writes: true, Key: shopRaw, Point: true}
		q.Uses.Adds = 10
		_, _ = g.Admit(ctx, &q)
	}))
	require.Equal(t, 6, g.refused[LimitRequests])
}

// BenchmarkAdmit measures the admission of a put in a cluster without limits, and in a keyspace with limits.
func BenchmarkAdmit(b *testing.B) {
	for name, limits := range map[string]registration.KeyspaceLimits{
		"unlimited": {}, "limited": {Space: 1 << 40, Requests: 1 << 40, WriteBandwidth: 1 << 50},
	} {
		b.Run(name, func(b *testing.B) {
			g, ctx, began := newLimited(), b.Context(), time.Now()
			g.Limits, g.Restrictions.Now = &request.Limits{MaxKeySize: 100}, func() time.Duration { return time.Since(began) }
			g.hear(shopWith(limits))
			for b.Loop() {
				q := Applicant{Version: keyspace.V2, Mode: keyspace.Raw, Writes: true, Key: shopRaw, Point: true}
				q.Uses.Adds = 128
				if _, err := g.Admit(ctx, &q); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// prewriteOf returns a part of an optimistic commit. It does not have the primary key.
func prewriteOf(start uint64, keys int) *kvrpcpb.PrewriteRequest {
	return &kvrpcpb.PrewriteRequest{
		StartVersion: start, PrimaryLock: append(bytes.Clone(shopKey), 'p'),
		Mutations: slices.Repeat(mutation(kvrpcpb.Op_Put), keys),
	}
}

func TestACommitIsAdmittedAsAWhole(t *testing.T) {
	for _, l := range []registration.KeyspaceLimits{{Requests: 100}, {WriteBandwidth: 100 * uint64(len(shopKey))}} {
		g := newLimited(shopWith(l))
		require.Equal(t, 10, g.admitted(t, 10, prewriteOf(10, 250)))

		final := request.NewFailure(g.admit(t, prewriteOf(11, 1)), 1).Text
		require.Regexp(t, `keyspace "shop" is above its limit .* for another 24s`, final)
		whole, pessimistic := prewriteOf(11, 1), prewriteOf(11, 1)
		whole.PrimaryLock, pessimistic.ForUpdateTs = shopKey, 11
		require.Zero(t, g.admitted(t, 1, whole)+g.admitted(t, 1, pessimistic), "these can wait")

		g.now += 24 * time.Second
		require.Zero(t, g.admitted(t, 1, prewriteOf(11, 1)), "the keyspace pays for all keys")
		g.now += time.Second
		require.Equal(t, 10, g.admitted(t, 10, prewriteOf(11, 650)))
		g.now += commitTime
		require.Zero(t, g.admitted(t, 1, prewriteOf(11, 1)), "an admission ends")
	}
}

// The prewrites of a large commit put its keyspace into debt. Its other steps must not wait for that debt.
func TestACommitThatHasBegunCanEnd(t *testing.T) {
	g := newLimited(shopWith(registration.KeyspaceLimits{Requests: 10}))
	prewrite := &kvrpcpb.PrewriteRequest{StartVersion: 5, PrimaryLock: shopKey}
	for range 2000 {
		prewrite.Mutations = append(prewrite.Mutations, &kvrpcpb.Mutation{Key: shopKey})
	}
	validation := func(start uint64) request.Request {
		q := atomicpb.Request{Start: start, ReadAt: start, CommitAt: 9, Keys: shopKeys}
		return &kvrpcpb.RawCoprocessorRequest{CoprName: atomicpb.Name, Data: q.Encode()}
	}
	require.NoError(t, g.admit(t, prewrite))
	require.NoError(t, g.admit(t, validation(5)))
	check := &kvrpcpb.GetRequest{Context: &kvrpcpb.Context{TxnSource: atomicpb.OnlyVersion}, Key: shopKey, Version: 6}
	require.NoError(t, g.admit(t, check))

	require.ErrorContains(t, g.admit(t, validation(6)), "the transaction's locks would expire meanwhile")
	require.Zero(t, g.admitted(t, 1, &kvrpcpb.GetRequest{Key: shopKey, Version: 5}))
}

func TestAStepThatItsClientRepeatsIsRefunded(t *testing.T) {
	moved := &errorpb.Error{NotLeader: &errorpb.NotLeader{}}
	lost := &errorpb.Error{StaleCommand: &errorpb.StaleCommand{}}
	locked := &kvrpcpb.KeyError{Locked: &kvrpcpb.LockInfo{LockVersion: 3}}
	conflict := &kvrpcpb.KeyError{Conflict: &kvrpcpb.WriteConflict{StartTs: 10}}
	atomic := func(r atomicpb.Response) request.Response { return &kvrpcpb.RawCoprocessorResponse{Data: r.Encode()} }
	for _, c := range []struct {
		answer                 request.Response
		undetermined, refunded bool
	}{
		{answer: &kvrpcpb.PrewriteResponse{RegionError: moved}, refunded: true},
		{answer: &kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{locked}}, refunded: true},
		{answer: &kvrpcpb.RawCoprocessorResponse{RegionError: moved}, refunded: true},
		{answer: atomic(atomicpb.Response{Refused: locked}), refunded: true},
		{answer: atomic(atomicpb.Response{TwoPhases: true}), refunded: true},

		{answer: &kvrpcpb.PrewriteResponse{}},
		{answer: &kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{conflict}}},
		{answer: &kvrpcpb.PrewriteResponse{RegionError: lost}, undetermined: true},
		{answer: atomic(atomicpb.Response{CommitTS: 11})},
		{answer: atomic(atomicpb.Response{Refused: conflict})},
	} {
		for _, l := range []registration.KeyspaceLimits{{Requests: 100}, {WriteBandwidth: 100 * uint64(len(shopKey))}} {
			g := newLimited(shopWith(l))
			a, err := g.Admit(t.Context(), applicantOf(keyspace.V2, prewriteOf(10, 500)))
			require.NoError(t, err)
			a.Charge.Settle(&request.Task{Result: request.Result{Response: c.answer}, Undetermined: c.undetermined})
			want := 0
			if c.refunded {
				want = 100
			}
			require.Equal(t, want, g.admitted(t, 1000, &kvrpcpb.RawPutRequest{Key: shopRaw}), "%v with %+v", c.answer, l)
		}
	}
}

// meetLock admits a step of a commit. The result answers it with another transaction's lock.
func (g *limited) meetLock(t *testing.T, step request.Request) (answer func()) {
	a, err := g.Admit(t.Context(), applicantOf(keyspace.V2, step))
	require.NoError(t, err)
	locked := &kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{{Locked: &kvrpcpb.LockInfo{}}}}
	return func() { a.Charge.Settle(&request.Task{Result: request.Result{Response: locked}}) }
}

func TestCommitsThatWaitForALockDoNotPassTogether(t *testing.T) {
	g := newLimited(shopWith(registration.KeyspaceLimits{Requests: 100}))
	g.meetLock(t, prewriteOf(10, 500))()
	g.meetLock(t, prewriteOf(11, 500))()
	require.Equal(t, 1, g.admitted(t, 1, prewriteOf(10, 500)))
	require.Zero(t, g.admitted(t, 1, prewriteOf(11, 500)))

	g.meetLock(t, prewriteOf(10, 500))()
	require.Equal(t, 1, g.admitted(t, 1, prewriteOf(10, 500)), "a commit with locks in this store stays admitted")
}

func TestADebtThatMayBeRefundedEndsNoCommit(t *testing.T) {
	g := newLimited(shopWith(registration.KeyspaceLimits{Requests: 100}))
	answer := g.meetLock(t, prewriteOf(10, 2500))
	require.Zero(t, g.admitted(t, 1, prewriteOf(11, 1)), "it waits")
	answer()
	require.Equal(t, 1, g.admitted(t, 1, prewriteOf(11, 1)))
}
