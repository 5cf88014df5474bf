package server

import (
	"fmt"
	"runtime"
	"strconv"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/tag"
	"github.com/shoal-kv/shoal/proto/usage"
)

func tagged(name string) *kvrpcpb.Context { return &kvrpcpb.Context{ResourceGroupTag: []byte(name)} }

// Each scan stops at another row, and each loses at another key.
func TestTheConflictsOfAScanCountForItsRange(t *testing.T) {
	g, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	c, kv := newBatchClient(t, conn), tikvpb.NewTikvClient(conn)
	var read keyrange.Range
	for i := range uint64(3) {
		key, start := fmt.Sprint("job/", i), 10*i+20
		write := prewriteCmd(key, start)
		write.GetPrewrite().Context = tagged("enqueue")
		c.ask(write)
		c.ask(commitCmd(key, start, start+1))
		read = keyrange.Range{Start: []byte("job/"), End: keyrange.After([]byte(key))}
		check := atomicOf(atomicpb.Request{
			Start: start - 1, ReadAt: start - 1, CommitAt: start + 2, Ranges: []keyrange.Range{read},
		})
		check.Context = tagged("dequeue")
		_, err := kv.RawCoprocessor(t.Context(), check)
		require.NoError(t, err)
	}
	require.Equal(t, []registration.ContendedKey{{
		Keyspace: usage.NoKeyspace, Key: []byte("job/2"), Range: &read, Conflicts: 3,
		Losers: tag.Frequent{{Tag: "dequeue", N: 3}}, Winners: tag.Frequent{{Tag: "enqueue", N: 3}},
	}}, g.server.Activity().Contended)

	var used []string
	for _, u := range g.server.Usage().Tags {
		used = append(used, fmt.Sprintf("%s: %d reads, %d writes", u.Name, u.Reads, u.Writes))
	}
	require.Equal(t, []string{"dequeue: 3 reads, 0 writes", "enqueue: 0 reads, 3 writes"}, used)
}

// observe does what a store does with the tag of a write.
func observe(s *Server, r *received) {
	r.tag = tag.Of(r.req.GetContext())
	s.contention.writers.note(r)
	s.countTagged(r, 0, 1)
}

func newWrite(key []byte, c *kvrpcpb.Context) *received {
	r := newReceived(kvPrewrite, &kvrpcpb.PrewriteRequest{Context: c})
	r.task.Uses.Keys, r.task.Uses.Prewrite.StartTS = [][]byte{key}, 1
	return r
}

func TestARequestWithoutANewTagAllocatesNothingForIt(t *testing.T) {
	g, _ := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	for _, name := range []string{"", "checkout"} {
		r := newWrite([]byte("k"), tagged(name))
		require.Zero(t, testing.AllocsPerRun(1000, func() { observe(g.server, r) }), name)
	}
}

func TestAKeyspaceLearnsNoTagOfAnother(t *testing.T) {
	in := func(id uint32) *received {
		r := newWrite(keyspace.Prefix(keyspace.Txn, id), &kvrpcpb.Context{ApiVersion: keyspace.V2})
		r.tag = []byte("checkout")
		return r
	}
	var w writers
	w.note(in(1))
	require.Equal(t, "checkout", string(w.tagOf(1, in(1))))
	require.Empty(t, w.tagOf(1, in(2)))
}

func TestAMillionTagsLeaveTheMemoryLevel(t *testing.T) {
	g, _ := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	s, c := g.server, tagged("")
	r := newWrite([]byte("k"), c)
	heapAfter := func(from, to uint64) int64 {
		for i := from; i < to; i++ {
			c.ResourceGroupTag, r.task.Uses.Prewrite.StartTS = strconv.AppendUint(c.ResourceGroupTag[:0], i, 10), i
			if i%100 == 0 {
				c.ResourceGroupTag = append(c.ResourceGroupTag[:0], "checkout"...)
			}
			observe(s, r)
			s.contention.addRefusal(r, []byte("k"), i, registration.ContendedKey{Conflicts: 1})
		}
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heapAfter(0, 10_000)
	require.Less(t, heapAfter(10_000, 1_000_000)-before, int64(4<<20), "the tags alone have 6 MB")
	tags := s.Usage().Tags
	require.Equal(t, "checkout", tags[len(tags)-1].Name)
	require.EqualValues(t, 10_000, tags[len(tags)-1].Writes, "the other tags have never displaced it")
	require.Len(t, s.Activity().Contended, 1)
}
