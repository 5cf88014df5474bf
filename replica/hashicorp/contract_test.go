package hashicorp_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog" //nolint:depguard // the user's program passes its logger
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/filesnap"
	"github.com/shoal-kv/shoal/replica/hashicorp"
	"github.com/shoal-kv/shoal/replica/replicatest"
)

// This file tests the promises of hashicorp/raft to an FSM, which the manual lists.

var errFault = errors.New("an injected fault")

// strict is an FSM that fails the test if its caller breaks a promise.
type strict struct {
	words
	t *testing.T
	// logs are all that it has received. They are no part of the state.
	logs []*raft.Log
	// persist, unless nil, replaces Persist.
	persist         func(raft.SnapshotSink, frozen) error
	busy            atomic.Bool
	taken, released atomic.Int32
}

func (s *strict) enter() (leave func()) {
	assert.False(s.t, s.busy.Swap(true), "two calls overlap")
	return func() { s.busy.Store(false) }
}

func (s *strict) Apply(log *raft.Log) any {
	defer s.enter()()
	assert.Equal(s.t, raft.LogCommand, log.Type)
	if n := len(s.logs); n > 0 {
		assert.Greater(s.t, log.Index, s.logs[n-1].Index)
		assert.GreaterOrEqual(s.t, log.Term, s.logs[n-1].Term)
	}
	s.logs = append(s.logs, log)
	return s.words.Apply(log)
}

func (s *strict) Restore(r io.ReadCloser) error {
	defer s.enter()()
	return s.words.Restore(r)
}

func (s *strict) Snapshot() (raft.FSMSnapshot, error) {
	defer s.enter()()
	assert.Equal(s.t, s.released.Load(), s.taken.Add(1)-1, "the previous snapshot is not released")
	state, err := s.words.Snapshot()
	return strictSnapshot{s, state.(frozen)}, err
}

type strictSnapshot struct {
	s     *strict
	state frozen
}

func (s strictSnapshot) Release() { s.s.released.Add(1) }

func (s strictSnapshot) Persist(sink raft.SnapshotSink) error {
	if s.s.persist != nil {
		return s.s.persist(sink, s.state)
	}
	return s.state.Persist(sink)
}

// alone starts a group of one host, which takes a snapshot after each command.
func alone(t *testing.T, fsm raft.FSM, snapshots replica.SnapshotStore) *replica.Group {
	h, err := replica.Start(replica.Config{
		Addr: "a:1", Network: replica.MemoryNetwork(), InMemory: true, Logger: slog.New(slog.DiscardHandler),
		New:       func(uint64) replica.StateMachine { return hashicorp.Wrap(fsm, encode) },
		Snapshots: snapshots, Settings: replica.Settings{SnapshotBytes: 1},
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = h.Close() })
	g, err := h.Create(within(t), 1, []string{"a:1"})
	require.NoError(t, err)
	return g
}

func backup(t *testing.T, g *replica.Group) *bytes.Buffer {
	var b bytes.Buffer
	_, err := g.Snapshot(within(t), replica.Linearizable, &b)
	require.NoError(t, err)
	return &b
}

// shortWriter fails after its first write, which is the header.
type shortWriter struct{ writes int }

func (w *shortWriter) Write(p []byte) (int, error) {
	if w.writes++; w.writes > 1 {
		return 0, errFault
	}
	return len(p), nil
}

// Each script runs on a sink of hashicorp/raft too, which decides whether the snapshot counts.
func TestSinkEndsLikeThatOfHashicorp(t *testing.T) {
	for _, script := range []string{"", "close", "close close", "close cancel", "cancel", "cancel cancel", "cancel close"} {
		persist := func(sink raft.SnapshotSink, state frozen) error {
			_, err := sink.Write(state)
			for step := range strings.FieldsSeq(script) {
				err = errors.Join(err, map[string]func() error{"close": sink.Close, "cancel": sink.Cancel}[step]())
			}
			require.NoError(t, err, script)
			return nil
		}
		store, err := raft.NewFileSnapshotStore(t.TempDir(), 1, io.Discard)
		require.NoError(t, err)
		sink, err := store.Create(1, 1, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		require.NoError(t, errors.Join(persist(sink, frozen("{}")), sink.Close()))
		kept, err := store.List()
		require.NoError(t, err)

		fsm := &strict{t: t, persist: persist}
		write, err := hashicorp.Wrap(fsm, nil).Snapshot()
		require.NoError(t, err)
		require.Equal(t, len(kept) == 1, write(io.Discard) == nil, script)
		require.EqualValues(t, 1, fsm.released.Load())
	}
}

func TestFailedSnapshotIsReleased(t *testing.T) {
	for name, persist := range map[string]func(raft.SnapshotSink, frozen) error{
		"an error after Close": func(sink raft.SnapshotSink, _ frozen) error { _ = sink.Close(); return errFault },
		"an ignored error":     func(sink raft.SnapshotSink, f frozen) error { _, _ = sink.Write(f); return nil },
		"a late write":         func(sink raft.SnapshotSink, f frozen) error { _ = sink.Close(); _, _ = sink.Write(f); return nil },
		"a panic":              func(raft.SnapshotSink, frozen) error { panic(errFault) },
	} {
		fsm := &strict{t: t, persist: persist}
		m := hashicorp.Wrap(fsm, nil)
		for i := range 2 {
			write, err := m.Snapshot()
			require.NoError(t, err, name)
			if name == "a panic" {
				require.Panics(t, func() { _ = write(io.Discard) })
			} else {
				require.ErrorIs(t, write(new(shortWriter)), errFault, name)
			}
			require.EqualValues(t, i+1, fsm.released.Load(), name)
		}
	}
}

func TestEachSinkHasItsOwnIDAndEndsWithPersist(t *testing.T) {
	var sinks []raft.SnapshotSink
	m := hashicorp.Wrap(&strict{t: t, persist: func(sink raft.SnapshotSink, _ frozen) error {
		sinks = append(sinks, sink)
		return nil
	}}, nil)
	for range 2 {
		write, err := m.Snapshot()
		require.NoError(t, err)
		require.NoError(t, write(io.Discard))
	}
	require.NotEqual(t, sinks[0].ID(), sinks[1].ID())
	_, err := sinks[0].Write([]byte("late"))
	require.Error(t, err)
}

// fullStore cannot create snapshots, once it has the host's mark.
type fullStore struct{ replica.SnapshotStore }

func (s fullStore) Create(name string) (replica.SnapshotWriter, error) {
	if strings.HasPrefix(name, "host-") {
		return s.SnapshotStore.Create(name)
	}
	return nil, errFault
}

func TestSnapshotWithoutPersistIsReleased(t *testing.T) {
	files, err := filesnap.Open(t.TempDir())
	require.NoError(t, err)
	fsm := &strict{t: t}
	g := alone(t, fsm, fullStore{files})
	_, _ = g.Apply(within(t), []byte("x"))
	<-g.Done()
	require.NoError(t, g.Close())
	require.EqualValues(t, 1, fsm.taken.Load())
	require.EqualValues(t, 1, fsm.released.Load())
}

// The host's snapshot, a backup and the trial of a Restore all call Snapshot.
func TestSnapshotsWaitForEachOther(t *testing.T) {
	begun, proceed := make(chan struct{}, 100), make(chan struct{})
	fsm := &strict{t: t, persist: func(sink raft.SnapshotSink, state frozen) error {
		begun <- struct{}{}
		<-proceed
		return state.Persist(sink)
	}}
	g := alone(t, fsm, nil)
	release := sync.OnceFunc(func() { close(proceed) })
	defer release()
	apply(t, g, "first")
	<-begun
	soon, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	var calls sync.WaitGroup
	calls.Go(func() { assert.NoError(t, g.Restore(within(t), strings.NewReader(`{"All":["restored"]}`))) })
	calls.Go(func() {
		_, err := g.Snapshot(within(t), replica.Linearizable, io.Discard)
		assert.NoError(t, err)
	})
	time.AfterFunc(10*time.Second, release) // only if the next call wrongly reaches Persist
	_, err := g.Snapshot(soon, replica.Linearizable, io.Discard)
	assert.ErrorIs(t, err, context.DeadlineExceeded)
	apply(t, g, "commands continue")
	release()
	calls.Wait()
	require.Equal(t, []string{"restored"}, read(t, g, &fsm.words))
	require.NoError(t, g.Close())
	require.Equal(t, fsm.taken.Load(), fsm.released.Load())
}

func TestIndexesAndTermsRiseAcrossRestores(t *testing.T) {
	old := hashicorp.Wrap(new(words), nil)
	old.Apply(replica.Entry{Index: 5000, Term: 90, Command: []byte("old")})
	write, err := old.Snapshot()
	require.NoError(t, err)
	var foreign bytes.Buffer
	require.NoError(t, write(&foreign))

	a, b := &strict{t: t}, &strict{t: t}
	all := newGroup(t, a, b)
	apply(t, all[0], "first")
	own := backup(t, all[0])
	// A trial that fails leaves no trace, although only one host has made it.
	require.Error(t, all[1].Restore(within(t), bytes.NewReader(foreign.Bytes()[:foreign.Len()-1])))
	for i, state := range []io.Reader{strings.NewReader("{}"), &foreign, own, strings.NewReader("{}")} {
		require.NoError(t, all[i%2].Restore(within(t), state))
		apply(t, all[0], "next")
		require.Equal(t, read(t, all[0], &a.words), read(t, all[1], &b.words))
		require.Equal(t, a.logs[len(a.logs)-1], b.logs[len(b.logs)-1])
	}
	require.EqualValues(t, 5003, a.Index)
}

// A replica that starts again, or receives a snapshot, must number the later logs like all others.
func TestOwnSnapshotReturnsToItsNumbering(t *testing.T) {
	fsm := new(words)
	m := hashicorp.Wrap(fsm, nil)
	write, err := m.Snapshot()
	require.NoError(t, err)
	var first bytes.Buffer
	require.NoError(t, write(&first))
	m.Apply(replica.Entry{Index: 9, Term: 9})
	require.NoError(t, m.Restore(&first))
	m.Apply(replica.Entry{Index: 1, Term: 1})
	require.Equal(t, [2]uint64{1, 1}, [2]uint64{fsm.Index, fsm.Term})
}

// batches keeps its batches, and changes the number of their results.
type batches struct {
	words
	all     [][]*raft.Log
	surplus []int
}

func (b *batches) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	for i, log := range logs {
		results[i] = log.Index
		_ = append(log.Data, '!')
	}
	if len(b.surplus) > 0 {
		results = make([]any, len(logs)+b.surplus[len(b.all)])
	}
	b.all = append(b.all, logs)
	return results
}

func TestBatchesAreShortAndWithoutGaps(t *testing.T) {
	memory, now := bytes.Repeat([]byte("x"), 128), time.Now()
	var entries []replica.Entry
	for i := range memory {
		entries = append(entries, replica.Entry{Index: uint64(i + 1), Term: 1, Time: now, Command: memory[i : i+1]})
	}
	fsm := new(batches)
	results := hashicorp.Wrap(fsm, encode).(replica.BatchMachine).ApplyBatch(entries)
	for _, batch := range fsm.all {
		require.Len(t, batch, raft.DefaultConfig().MaxAppendEntries)
	}
	for i, log := range slices.Concat(fsm.all...) {
		require.Equal(t, &raft.Log{Index: uint64(i + 1), Term: 1, Data: []byte("x"), AppendedAt: now}, log)
		require.Equal(t, fmt.Sprint(i+1), string(results[i]))
	}
	wrong := hashicorp.Wrap(&batches{surplus: []int{1, -1}}, nil).(replica.BatchMachine)
	require.Panics(t, func() { wrong.ApplyBatch(entries) }, "the sum of the results is right")
}

// The host sees no progress within a batch, so a plain FSM must not get one.
func TestPlainFSMGetsSingleCommands(t *testing.T) {
	_, batched := hashicorp.Wrap(new(words), nil).(replica.BatchMachine)
	require.False(t, batched)
}

// echo returns the bytes of its last Restore as its snapshot.
type echo struct {
	words
	state frozen
}

func (e *echo) Snapshot() (raft.FSMSnapshot, error) { return e.state, nil }

func (e *echo) Restore(r io.ReadCloser) (err error) {
	e.state, err = io.ReadAll(r)
	return errors.Join(err, r.Close(), r.Close())
}

func TestRestoreGetsTheBytesOfPersist(t *testing.T) {
	for _, state := range []string{"", "x", "\x00shoal-hashicorp-1\n", strings.Repeat("large", 1<<18)} {
		to := new(echo)
		g := newGroup(t, to)[0]
		require.NoError(t, g.Restore(within(t), backup(t, newGroup(t, &echo{state: frozen(state)})[0])))
		_, err := g.Read(within(t), replica.Linearizable, func() { assert.Equal(t, state, string(to.state)) })
		require.NoError(t, err)
	}
}

// list is a words that does not look at indexes.
type list struct{ words }

func (l *list) Apply(log *raft.Log) any {
	l.All = append(l.All, string(log.Data))
	return len(l.All)
}

func TestWrappedFSMPassesTheSimulation(t *testing.T) {
	replicatest.Run(t, replicatest.Test{
		New:     func() replica.StateMachine { return hashicorp.Wrap(new(list), encode) },
		Command: func(r *rand.Rand) []byte { return fmt.Append(nil, r.IntN(100)) },
	})
}
