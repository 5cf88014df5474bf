package txn

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

func getPresent(key string) *kvrpcpb.GetRequest {
	return &kvrpcpb.GetRequest{Context: &kvrpcpb.Context{TxnSource: atomicpb.Present}, Key: b(key)}
}

func scanPresent(start string, limit uint32) *kvrpcpb.ScanRequest {
	asks := &kvrpcpb.Context{TxnSource: atomicpb.Present | atomicpb.InPages}
	return &kvrpcpb.ScanRequest{Context: asks, StartKey: b(start), Limit: limit}
}

func confirmed(resp request.Response) bool { return resp.(*atomicpb.Page).Has(atomicpb.ShowsPresent) }

func TestOnlyALeaderConfirmsThePresent(t *testing.T) {
	s := synced(t)
	s.given(write(1, 2, "c", "v"))
	require.Equal(t, &kvrpcpb.GetResponse{Value: b("v"), CommitTs: 2}, s.run(getPresent("c")))
	require.Equal(t, &kvrpcpb.GetResponse{NotFound: true, CommitTs: atomicpb.Absent}, s.run(getPresent("d")))
	require.True(t, confirmed(s.run(scanPresent("c", 9))))

	atFollower := getPresent("c")
	atFollower.Context.ReplicaRead = true
	require.Equal(t, &kvrpcpb.GetResponse{NotFound: true}, s.run(atFollower))
}

// T37, rule 1.
func TestAReadOfThePresentPassesNoPrimaryLock(t *testing.T) {
	s, locking := synced(t), prewriteOf(10, put("c", "v"))
	locking.PrimaryLock = b("c")
	s.run(locking)
	require.NotNil(t, s.run(getPresent("c")).(*kvrpcpb.GetResponse).Error.GetLocked())
	require.True(t, s.run(scanPresent("c", 9)).(*atomicpb.Page).Has(atomicpb.HasLocks))
}

// T37, rule 2.
func TestAGetOfThePresentWaitsForItsWriter(t *testing.T) {
	s := synced(t)
	writer, _ := s.begin("", onePCOf(10, "c"))
	get, step := s.begin("get", getPresent("c"))
	require.Equal(t, request.Wait, step)
	s.write(writer)
	require.Equal(t, request.Answer, s.read(get, request.Read))
	require.Equal(t, b("v"), get.Result.Response.(*kvrpcpb.GetResponse).Value)
}

// T37, rule 2. The lock of the last case is not among those that the scan has listed before its snapshot.
func TestAScanOfThePresentGivesUpAtAWriteOfItsRows(t *testing.T) {
	for key, inside := range map[string]bool{"c": true, "d": true, "e": false} {
		for name, around := range map[string]func(s *leading, start func()){
			"an earlier commit": func(s *leading, start func()) { s.begin("", onePCOf(10, key)); start() },
			"a later commit":    func(s *leading, start func()) { start(); s.run(onePCOf(10, key)) },
			"a later lock":      func(s *leading, start func()) { start(); s.run(prewriteOf(10, put(key, "w"))) },
		} {
			s := synced(t)
			s.given(write(1, 2, "d", "v"))
			s.looks(getAtVersion("c", 5))
			scan := newTask(s.rules, scanPresent("c", 1))
			around(s, func() { require.Equal(t, request.Read, s.x.Start(scan)) })
			require.Equal(t, request.Answer, s.read(scan, request.Read))
			require.Equal(t, !inside, confirmed(scan.Result.Response), "%s of %s", name, key)
		}
	}
}

// T37, rule 3. An answer to a request from before the read does not end its mark.
func TestAWriterCommitsAboveAReadOfThePresent(t *testing.T) {
	commitTS := func(resp request.Response) uint64 { return resp.(*kvrpcpb.PrewriteResponse).OnePcCommitTs }
	for _, read := range []request.Request{getPresent("c"), scanPresent("c", 9)} {
		s := synced(t)
		s.x.Leads(1, 1, 1)
		s.run(read)
		s.answer(20)
		writer, step := s.begin("", onePCOf(10, "c"))
		require.Equal(t, request.Write, s.proven(writer, step, 50))
		require.EqualValues(t, 51, commitTS(s.write(writer)))

		_, step = s.begin("", onePCOf(60, "c"))
		require.Equal(t, request.Write, step, "the answer has ended the mark")
	}
}

// T30, T37: a writer that waits for its timestamp has read another key at this timestamp.
func TestAWriterBehindAMarkPassesItOnToItsReads(t *testing.T) {
	s := synced(t)
	s.run(getPresent("c"))
	command := atomicpb.Request{Start: 10, ReadAt: 10, Writes: []atomicpb.Write{{Key: b("c"), Value: b("v")}}, Keys: [][]byte{b("d")}}
	_, step := s.begin("", &kvrpcpb.RawCoprocessorRequest{CoprName: atomicpb.Name, Data: command.Encode()})
	require.Equal(t, request.Wait, step)
	_, step = s.begin("", onePCOf(11, "d"))
	require.Equal(t, request.Wait, step)

	s.answer(50)
	s.answer(51)
	_, step = s.begin("", onePCOf(60, "e"))
	require.Equal(t, request.Write, step)
	require.Empty(t, s.asked)
}
