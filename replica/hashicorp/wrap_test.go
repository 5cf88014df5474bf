package hashicorp_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog" //nolint:depguard // the user's program passes its logger
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/hashicorp"
)

// words is an FSM that keeps its commands. Like many, it ignores a log that is not newer than its state.
type words struct {
	All         []string
	Index, Term uint64
}

func (w *words) Apply(log *raft.Log) any {
	if log.Index > w.Index && log.Term >= w.Term {
		w.All, w.Index, w.Term = append(w.All, string(log.Data)+string(log.Extensions)), log.Index, log.Term
	}
	return len(w.All)
}

func (w *words) Snapshot() (raft.FSMSnapshot, error) {
	text, err := json.Marshal(w)
	return frozen(text), err
}

func (w *words) Restore(r io.ReadCloser) error {
	defer r.Close()
	*w = words{}
	return json.NewDecoder(r).Decode(w)
}

type frozen []byte

func (frozen) Release() {}

func (f frozen) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(f); err != nil {
		return sink.Cancel()
	}
	return sink.Close()
}

// batching is a words that accepts only batches.
type batching struct{ words }

func (*batching) Apply(*raft.Log) any { panic("ApplyBatch is called instead") }

func (b *batching) ApplyBatch(logs []*raft.Log) (results []any) {
	for _, log := range logs {
		results = append(results, b.words.Apply(log))
	}
	return results
}

func encode(result any) []byte { return fmt.Append(nil, result) }

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// newGroup starts a host for each FSM.
func newGroup(t *testing.T, fsms ...raft.FSM) (all []*replica.Group) {
	network, addrs := replica.MemoryNetwork(), []string{"a:1", "b:1", "c:1"}[:len(fsms)]
	for i, fsm := range fsms {
		h, err := replica.Start(replica.Config{
			Addr: addrs[i], Network: network, InMemory: true, Logger: slog.New(slog.DiscardHandler),
			New:             func(uint64) replica.StateMachine { return hashicorp.Wrap(fsm, encode) },
			ElectionTimeout: 10 * time.Second, // the first leader needs no election, and stays on a busy machine
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = h.Close() })
		all = append(all, h.Group(1))
	}
	for _, g := range all {
		_, err := g.Host().Create(within(t), 1, addrs)
		require.NoError(t, err)
	}
	return all
}

func apply(t *testing.T, g *replica.Group, word string, options ...replica.Option) replica.Result {
	r, err := g.Apply(within(t), []byte(word), options...)
	require.NoError(t, err)
	return r
}

func read(t *testing.T, g *replica.Group, w *words) (all []string) {
	_, err := g.Read(within(t), replica.Linearizable, func() { all = slices.Clone(w.All) })
	require.NoError(t, err)
	return all
}

func TestUnchangedFSMs(t *testing.T) {
	a, b := new(words), new(batching)
	all := newGroup(t, a, b)
	require.Equal(t, "1", string(apply(t, all[0], "x").Data))
	require.Equal(t, "2", string(apply(t, all[1], "y", replica.WithExtensions([]byte("+"))).Data))
	require.Equal(t, []string{"x", "y+"}, read(t, all[0], a))
	require.Equal(t, []string{"x", "y+"}, read(t, all[1], &b.words))
}

func TestCommandsCountAfterTheBackupOfAnotherGroup(t *testing.T) {
	old := hashicorp.Wrap(new(words), nil)
	old.Apply(replica.Entry{Index: 5000, Term: 90, Command: []byte("old")})
	write, err := old.Snapshot()
	require.NoError(t, err)
	var backup bytes.Buffer
	require.NoError(t, write(&backup))

	w := new(words)
	g := newGroup(t, w)[0]
	require.NoError(t, g.Restore(within(t), &backup))
	apply(t, g, "new")
	apply(t, g, "newer")
	require.Equal(t, []string{"old", "new", "newer"}, read(t, g, w))
	require.EqualValues(t, 5002, w.Index)
}

func TestSnapshotOfTheOldProgramIsRestored(t *testing.T) {
	w := new(words)
	g := newGroup(t, w)[0]
	require.NoError(t, g.RestoreAbove(within(t), strings.NewReader(`{"All":["old"],"Index":70}`), 70))
	apply(t, g, "new")
	require.Equal(t, []string{"old", "new"}, read(t, g, w))
}

type cancelling struct{ words }

func (c *cancelling) Snapshot() (raft.FSMSnapshot, error) { return c, nil }
func (*cancelling) Persist(sink raft.SnapshotSink) error  { return sink.Cancel() }
func (*cancelling) Release()                              {}

func TestCancelledSnapshotFails(t *testing.T) {
	write, err := hashicorp.Wrap(new(cancelling), nil).Snapshot()
	require.NoError(t, err)
	require.ErrorContains(t, write(io.Discard), "cancelled")
}
