package txn

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

func atomicOf(q atomicpb.Request) *kvrpcpb.RawCoprocessorRequest {
	return &kvrpcpb.RawCoprocessorRequest{CoprName: atomicpb.Name, Data: q.Encode()}
}

// insertInto returns the commit of a transaction that has scanned [from, to) at its start, and puts a key.
func insertInto(start uint64, from, to, key string) atomicpb.Request {
	return atomicpb.Request{
		Start: start, ReadAt: start, Ranges: []keyrange.Range{{Start: b(from), End: b(to)}},
		Writes: []atomicpb.Write{{Key: b(key), Value: b("v")}},
	}
}

func addOf(start uint64, key string, by int64) *kvrpcpb.RawCoprocessorRequest {
	return atomicOf(atomicpb.Request{Start: start, Writes: []atomicpb.Write{{Op: atomicpb.Add, Key: b(key), By: by}}})
}

// outcomeOf describes the answer to an atomic command.
func outcomeOf(t *testing.T, resp request.Response) string {
	answer := resp.(*kvrpcpb.RawCoprocessorResponse)
	var r atomicpb.Response
	require.NoError(t, r.Decode(answer.Data))
	switch {
	case answer.RegionError != nil || answer.Error != "":
		return answer.GetRegionError().GetMessage() + answer.Error
	case r.TwoPhases:
		return "two phases"
	case r.Refused.GetLocked() != nil:
		return fmt.Sprintf("%s locked", r.Refused.Locked.Key)
	case r.Refused != nil:
		return fmt.Sprintf("%s %s", r.Refused.Conflict.Key, r.Refused.Conflict.Reason)
	}
	return fmt.Sprint("at ", r.CommitTS)
}

// T30: a transaction has read [c, e) at 20, and is validated at 30.
func TestValidation(t *testing.T) {
	mutation := func(op kvrpcpb.Op) *kvrpcpb.Mutation { return &kvrpcpb.Mutation{Op: op, Key: b("d")} }
	pushed := prewriteOf(22, put("d", "v"))
	pushed.MinCommitTs = 31
	for name, c := range map[string]struct {
		given []any
		want  string
	}{
		"a put at the read":      {[]any{write(10, 20, "d", "v")}, "at 0"},
		"a put after the read":   {[]any{write(10, 21, "d", "v")}, "d Optimistic"},
		"a put at the commit":    {[]any{write(10, 30, "d", "v")}, "d Optimistic"},
		"a put after the commit": {[]any{write(10, 31, "d", "v")}, "at 0"},
		"a put behind the range": {[]any{write(10, 25, "e", "v")}, "at 0"},
		"a deletion":             {[]any{prewriteOf(22, mutation(kvrpcpb.Op_Del)), commitOf(22, 25, "d")}, "d Optimistic"},
		"a lock record":          {[]any{prewriteOf(22, mutation(kvrpcpb.Op_Lock)), commitOf(22, 25, "d")}, "at 0"},
		"a rollback":             {[]any{&kvrpcpb.CleanupRequest{Key: b("d"), StartVersion: 25}}, "at 0"},
		"a lock":                 {[]any{prewriteOf(22, put("d", "v"))}, "d locked"},
		"a pushed lock":          {[]any{pushed}, "at 0"},
		"a pessimistic lock":     {[]any{pessimistic("d", 22, 22)}, "at 0"},
		"its own lock":           {[]any{prewriteOf(20, put("d", "v"))}, "at 0"},
	} {
		t.Run(name, func(t *testing.T) {
			s := synced(t)
			s.given(c.given...)
			q := atomicpb.Request{Start: 20, ReadAt: 20, CommitAt: 30, Ranges: []keyrange.Range{{Start: b("c"), End: b("e")}}}
			require.Equal(t, c.want, outcomeOf(t, s.run(atomicOf(q))))
			q.Ranges, q.Keys = nil, [][]byte{b("c"), b("d")}
			require.Equal(t, c.want, outcomeOf(t, s.run(atomicOf(q))))
		})
	}
}

// T30: two transactions get the same commit timestamp, and each inserts into the range that the other has
// read.
func TestTwoCommitsAtOneTimestampDoNotMissEachOther(t *testing.T) {
	s := syncedAt(t, 50)
	first, step := s.begin("", atomicOf(insertInto(20, "c", "d", "e1")))
	require.Equal(t, request.Write, step)
	second, step := s.begin("second", atomicOf(insertInto(21, "e", "f", "c1")))
	require.Equal(t, request.Wait, step)
	require.Equal(t, "at 51", outcomeOf(t, s.write(first)))
	require.Equal(t, request.Answer, s.read(second, request.Read))
	require.Equal(t, "e1 Optimistic", outcomeOf(t, second.Result.Response))
}

// Transactions that only read the same key neither conflict nor wait for each other, and leave no record
// there.
func TestReadersOfOneKeyCommitTogether(t *testing.T) {
	s := syncedAt(t, 50)
	var tasks []*request.Task
	for i, key := range []string{"d", "e"} {
		start := uint64(20 + i)
		task, step := s.begin("", atomicOf(atomicpb.Request{
			Start: start, ReadAt: start, Keys: [][]byte{b("c")}, Writes: []atomicpb.Write{{Key: b(key), Value: b("v")}},
		}))
		require.Equal(t, request.Write, step)
		tasks = append(tasks, task)
	}
	for _, task := range tasks {
		s.write(task)
	}
	require.Equal(t, "d:P20@51 e:P21@51", s.state())
}

// T30: a bulk load or a deleted range leaves no newer record, and gc removes the record of a deletion.
func TestChangesWithoutRecordsFailTheValidation(t *testing.T) {
	for stamp, want := range map[uint64]string{0: "c Optimistic", 21: "c Optimistic", 20: "at 51"} {
		s := syncedAt(t, 50)
		gaps := gap.List{{Start: encodeBound(b("d")), End: encodeBound(b("g")), Cause: gap.DeleteRange, Timestamp: stamp}}
		s.apply([]storage.Modify{{Op: storage.Put, CF: engine.Local, Key: keys.Gaps(s.region.Id), Value: gaps.Encode()}})
		require.Equal(t, want, outcomeOf(t, s.run(atomicOf(insertInto(20, "c", "e", "k")))))
		require.Equal(t, "at 51", outcomeOf(t, s.run(atomicOf(insertInto(19, "c", "d", "l")))), "beside the gap")
	}
	s := syncedAt(t, 50)
	s.rules.SafePoint = func() uint64 { return 25 }
	q := insertInto(30, "c", "e", "k")
	q.ReadAt = 20
	require.Contains(t, outcomeOf(t, s.run(atomicOf(q))), errtext.GCTooEarly)
}

func TestALongRangeIsValidatedWithoutLatches(t *testing.T) {
	s, load := syncedAt(t, 50), onePCOf(10, "c")
	for i := range maxVisitedUnderLatches {
		load.Mutations = append(load.Mutations, put(fmt.Sprint("c", i), "v"))
	}
	s.run(load)
	s.issued(60)
	q := insertInto(55, "c", "d", "k")
	require.Equal(t, "two phases", outcomeOf(t, s.run(atomicOf(q))))
	q.Writes, q.CommitAt = nil, 60
	require.Equal(t, "at 0", outcomeOf(t, s.run(atomicOf(q))))
}

// T29: each addition to a hot key gets its own timestamp, and none counts on beyond the scheduler.
func TestAdditionsCommitAboveEachOther(t *testing.T) {
	s := syncedAt(t, 50)
	require.Equal(t, "at 51", outcomeOf(t, s.run(addOf(20, "c", 5))))
	second, step := s.begin("second", addOf(21, "c", -7))
	require.Equal(t, request.Write, s.proven(second, step, 60))
	require.Equal(t, "at 52", outcomeOf(t, s.write(second)))
	require.Equal(t, "-2", string(s.run(getAtVersion("c", 60)).(*kvrpcpb.GetResponse).Value))

	s.given(write(1, 2, "d", "text"))
	task, _ := s.begin("", addOf(22, "d", 1))
	require.Equal(t, errcode.NotInteger, task.Code)
	require.Equal(t, errcode.NotInteger, errcode.OfText(task.Failure.Text))
}

func TestAStoreComputesOnlyOverAPermanentValue(t *testing.T) {
	with := func(options uint64, q *kvrpcpb.RawCoprocessorRequest) *kvrpcpb.RawCoprocessorRequest {
		q.Context = &kvrpcpb.Context{TxnSource: options}
		return q
	}
	put := func(options uint64) *kvrpcpb.RawCoprocessorRequest {
		return with(options, atomicOf(atomicpb.Request{Start: 20, Writes: []atomicpb.Write{{Key: b("c"), Value: b("5")}}}))
	}
	for name, c := range map[string]struct {
		before *kvrpcpb.RawCoprocessorRequest
		want   string
	}{
		"a put that may expire": {put(0), "two phases"},
		"a permanent put":       {put(atomicpb.Permanent), "at 52"},
		"a sum":                 {addOf(20, "c", 5), "at 52"},
	} {
		s := syncedAt(t, 50)
		require.Equal(t, "at 51", outcomeOf(t, s.run(c.before)))
		add, step := s.begin("add", with(atomicpb.KeepsExpiry, addOf(21, "c", 1)))
		if s.proven(add, step, 60) == request.Write {
			s.write(add)
		}
		require.Equal(t, c.want, outcomeOf(t, add.Result.Response), name)
	}
}

// A transaction whose read is outdated must run again, and may then no longer add.
func TestAConflictPrecedesTheErrorOfAnAddition(t *testing.T) {
	s := syncedAt(t, 50)
	s.given(write(21, 22, "kind", "text"), write(21, 22, "d", "text"))
	require.Equal(t, "kind Optimistic", outcomeOf(t, s.run(atomicOf(atomicpb.Request{
		Start: 20, ReadAt: 20, Keys: [][]byte{b("kind")}, Writes: []atomicpb.Write{{Op: atomicpb.Add, Key: b("d"), By: 1}},
	}))))
}

// T31: a copy of the request that arrives after the commit, or after Cleanup, writes nothing.
func TestALateAtomicCommandWritesNothing(t *testing.T) {
	s := syncedAt(t, 5)
	s.run(addOf(20, "c", 1))
	s.run(&kvrpcpb.CleanupRequest{Key: b("c"), StartVersion: 22})
	s.issued(30)
	s.run(addOf(23, "c", 1))
	before := s.state()
	require.Equal(t, "at 21", outcomeOf(t, s.run(addOf(20, "c", 1))))
	require.Equal(t, "c SelfRolledBack", outcomeOf(t, s.run(addOf(22, "c", 1))))
	require.Equal(t, before, s.state())
}

// A client that may not read a keyspace takes all its regions for one.
func TestTheRangeOfAHiddenKeyspaceIsEmpty(t *testing.T) {
	s := synced(t)
	s.rules.Keyspaces = func() bool { return true }
	start, end := keyspace.Prefix(keyspace.Txn, 1), keyspace.Prefix(keyspace.Txn, 2)
	s.region.StartKey, s.region.EndKey = encodeBound(start), encodeBound(append(slices.Clip(start), 'm'))
	scan := &kvrpcpb.ScanRequest{StartKey: end, EndKey: start, Reverse: true, Limit: 1, Version: 20}
	require.Equal(t, &kvrpcpb.ScanResponse{}, s.run(scan))
	q := atomicpb.Request{Start: 20, ReadAt: 20, CommitAt: 30, Ranges: []keyrange.Range{{Start: start, End: end}}}
	require.Equal(t, "at 0", outcomeOf(t, s.run(atomicOf(q))))
}

func TestInvalidAtomicCommands(t *testing.T) {
	put := []atomicpb.Write{{Key: b("d")}}
	for want, req := range map[string]*kvrpcpb.RawCoprocessorRequest{
		UnsupportedText:         {CoprName: "other"},
		"cannot be decoded":     {CoprName: atomicpb.Name, Data: []byte{0xf8, 1, 1}},
		"cannot have read at 0": atomicOf(atomicpb.Request{Start: 9, Keys: [][]byte{b("c")}, Writes: put}),
		"either writes":         atomicOf(atomicpb.Request{Start: 9}),
		"order of their keys":   atomicOf(atomicpb.Request{Start: 9, Writes: append(put, put...)}),
		"not in region":         atomicOf(insertInto(9, "c", "", "d")),
	} {
		require.Contains(t, outcomeOf(t, synced(t).run(req)), want)
	}
}
