package machine

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// picky is a text that refuses a state with the word "wrong", after it has taken it.
type picky struct{ text }

var errWrong = errors.New("a wrong state")

func (m *picky) Restore(r io.Reader) error {
	if err := m.text.Restore(r); err != nil {
		return err
	}
	if strings.Contains(m.String(), "panic") {
		panic("out of range")
	}
	if strings.Contains(m.String(), "wrong") {
		return errWrong
	}
	return nil
}

// durable keeps its state when another Applier gets it.
type durable struct {
	picky
	index    uint64
	restores int
}

func (m *durable) Apply(e Entry) []byte     { m.index = e.Index; return m.text.Apply(e) }
func (m *durable) Applied() (uint64, error) { return m.index, nil }

func (m *durable) RestoreAt(r io.Reader, index uint64) error {
	m.index, m.restores = index, m.restores+1
	return m.picky.Restore(r)
}

// alone is a group with one replica, whose leader commits at once.
type alone struct {
	t       *testing.T
	db      engine.Engine
	a       *Applier
	trimmer *Trimmer
	at      Position
}

func newAlone(t *testing.T, m StateMachine[Entry]) *alone {
	g := &alone{t: t, db: memdb.New(), at: Position{Term: 6}}
	g.start(m)
	return g
}

func (g *alone) start(m StateMachine[Entry]) {
	g.a, g.trimmer = NewApplier(1, m), NewTrimmer(1)
	require.NoError(g.t, g.a.Prepare(g.db))
	advance(g.t, g.a, g.db)
}

func (g *alone) Send(c *Command, _ uint64) (Outcome, error) {
	g.at.Number++
	commitAll(g.t, g.db, 1, g.at, 1, []Command{*c})
	advance(g.t, g.a, g.db)
	return Applied, nil
}

func (g *alone) Try(c *Command) error {
	refusal := g.a.Try(g.db, c)
	require.NoError(g.t, g.a.Prepare(g.db))
	return refusal
}

func (g *alone) Discard(c *Command) {
	batch := g.db.NewBatch()
	body := part(1, g.at, &metapb.RegionEpoch{}, 0, []Command{*c}).Body
	require.NoError(g.t, entry.DecodeOps(body, func(op entry.Op, cf engine.CF, start, end []byte) error {
		require.Equal(g.t, entry.DeleteRange, op)
		batch.DeleteRange(cf, start, end)
		return nil
	}))
	require.NoError(g.t, batch.Commit(false))
}

func (g *alone) apply(command string) { _, _ = g.Send(&Command{Data: []byte(command)}, 0) }

func (g *alone) restore(state string) {
	_, err := Replace(g, strings.NewReader(state), 0, g.at.Term, g.at.Number, 4)
	require.NoError(g.t, err)
}

// trim writes a snapshot, which must be due after this many bytes.
func (g *alone) trim(least uint64) {
	image, err := g.trimmer.Begin(g.a, 9, least)
	require.NoError(g.t, err)
	require.NotNil(g.t, image)
	require.NoError(g.t, g.trimmer.Write(image, g.db))
	require.NoError(g.t, g.trimmer.Applied(&apply.Effects{}, g.db))
}

// keys counts the keys with a prefix.
func (g *alone) keys(cf engine.CF, prefix []byte) (n int) {
	snap := g.db.NewSnapshot()
	it, err := snap.NewIterator(cf, engine.IterOptions{Lower: prefix})
	require.NoError(g.t, err)
	for ok := it.SeekGE(nil); ok && bytes.HasPrefix(it.Key(), prefix); ok = it.Next() {
		n++
	}
	require.NoError(g.t, errors.Join(it.Close(), snap.Close()))
	return n
}

// A Restore keeps the Index. A machine that starts later has its state nevertheless, whatever it had stored.
func TestRestoreSurvivesAStart(t *testing.T) {
	for _, commands := range []int{0, 2} {
		for _, trimmed := range []bool{false, true} {
			t.Run(fmt.Sprint(commands, " commands, snapshot ", trimmed), func(t *testing.T) {
				g, missed := newAlone(t, new(text)), new(durable)
				for i := range commands {
					g.apply("old")
					missed.Apply(Entry{Index: uint64(i) + 1, Command: []byte("old")})
				}
				g.restore("the backup")
				require.EqualValues(t, commands, g.a.Index())
				if trimmed {
					g.trim(1 << 30)
				}
				for _, m := range []interface {
					StateMachine[Entry]
					fmt.Stringer
				}{new(text), new(durable), missed} {
					g.start(m)
					require.Equal(t, "the backup", m.String())
				}
			})
		}
	}
}

func TestDurableMachineNeedsNoSnapshotOfItsOwnState(t *testing.T) {
	m := new(durable)
	g := newAlone(t, m)
	g.restore("a")
	g.apply("b")
	g.trim(1)
	m.restores = 0
	g.start(m)
	require.Equal(t, "ab", m.String())
	require.Zero(t, m.restores)
}

// A snapshot of a machine that is ahead of the commands would have the Index of an earlier state.
func TestNoSnapshotOfADurableMachineThatIsAhead(t *testing.T) {
	g := newAlone(t, new(text))
	g.apply("a")
	g.start(&durable{index: 2})
	image, err := g.trimmer.Begin(g.a, 9, 1)
	require.NoError(t, err)
	require.Nil(t, image)
}

func TestFailedRestoreHasNoEffect(t *testing.T) {
	cut := func(err error) io.Reader {
		return io.MultiReader(strings.NewReader("half of it"), iotest.ErrReader(err))
	}
	for cause, r := range map[string]io.Reader{
		"a wrong state":  strings.NewReader("something wrong"),
		"out of range":   strings.NewReader("a panic"),
		"unexpected EOF": cut(io.ErrUnexpectedEOF),
		"broken: EOF":    cut(fmt.Errorf("broken: %w", io.EOF)),
	} {
		m := new(picky)
		g := newAlone(t, m)
		g.apply("a")
		outcome, err := Replace(g, r, 0, 6, 1, 4)
		require.ErrorContains(t, err, cause)
		require.Equal(t, Rejected, outcome)
		g.apply("b")
		require.Equal(t, "ab", m.String())
		require.Zero(t, g.keys(engine.Default, tagged(1, uploadTag)))
		require.Zero(t, g.keys(engine.Local, []byte(savedPrefix)))
		m = new(picky)
		g.start(m)
		require.Equal(t, "ab", m.String())
	}
}

func TestCrashDuringATrial(t *testing.T) {
	m := new(durable)
	g := newAlone(t, m)
	g.apply("a")
	_, _ = g.Send(&Command{Kind: Upload, Numbers: [3]uint64{1, 0}, Data: []byte("tried")}, 6)
	require.NoError(t, g.a.Try(g.db, &Command{Kind: Restore, Numbers: [3]uint64{6, 1, 5}}))
	require.Equal(t, "tried", m.String())
	g.db = g.db.(*memdb.DB).Crash(func(int) int { return 0 })
	g.start(m)
	require.Equal(t, "a", m.String())
	require.Zero(t, g.keys(engine.Local, []byte(savedPrefix)))
}

// A snapshot deletes the uploads whose Restore it contains, but not one that is still in progress.
func TestUploadsAreDeleted(t *testing.T) {
	g := newAlone(t, new(text))
	g.restore("the first backup")
	g.restore("the second backup")
	_, _ = g.Send(&Command{Kind: Upload, Numbers: [3]uint64{1000, 0}, Data: []byte("next")}, 6)
	g.trim(1 << 30)
	require.Equal(t, 1, g.keys(engine.Default, tagged(1, uploadTag)))
}

// endless writes a snapshot until its writer fails, and ignores the error.
type endless struct {
	text
	halfway func()
}

func (m *endless) Snapshot() (func(io.Writer) error, error) {
	return func(w io.Writer) error {
		for {
			if _, err := w.Write(make([]byte, PartSize)); err != nil {
				return nil //nolint:nilerr // the fault that the test needs
			}
			m.halfway()
		}
	}, nil
}

func TestInterruptedSnapshotLeavesNothing(t *testing.T) {
	m := new(endless)
	g := newAlone(t, m)
	m.halfway = g.a.Interrupt
	g.apply("a")
	image, err := g.trimmer.Begin(g.a, 9, 1)
	require.NoError(t, err)
	require.ErrorIs(t, g.trimmer.Write(image, g.db), errInterrupted)
	require.Equal(t, 1, g.keys(engine.Default, tagged(1, partTag)))
	require.NoError(t, g.trimmer.Applied(&apply.Effects{}, g.db))
	require.Zero(t, g.keys(engine.Default, tagged(1, partTag)))
	require.Equal(t, 1, g.keys(engine.Default, tagged(1, commandTag)))
}

// observer calls a function after each read of a state.
type observer struct {
	text
	read func()
}

func (m *observer) Restore(r io.Reader) error {
	for {
		if _, err := r.Read(make([]byte, 1)); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		m.read()
	}
}

func TestReadingAStateIsProgress(t *testing.T) {
	m, last := new(observer), uint64(0)
	g := newAlone(t, m)
	m.read = func() {
		require.Greater(t, g.a.Steps(), last)
		last = g.a.Steps()
	}
	g.restore("the backup")
	require.Positive(t, last)
}

// A machine cannot have stored a command or a Restore of a term that began after the start.
func TestDurableMachineCannotBeAheadOfItsHost(t *testing.T) {
	for _, c := range []Command{{Data: []byte("new")}, {Kind: Restore}} {
		db := memdb.New()
		a := NewApplier(1, &durable{index: 9})
		a.Horizon = Horizon{Term: 6, Index: 100}
		commit(t, db, 1, Position{6, 1}, 1, "old")
		advance(t, a, db)
		commitAll(t, db, 1, Position{7, 1}, 1, []Command{c})
		snap := db.NewSnapshot()
		_, err := a.Advance(snap, 1<<20)
		require.ErrorContains(t, err, "has never had")
		require.NoError(t, snap.Close())
		require.True(t, a.Partial())
		require.ErrorContains(t, a.Prepare(db), "former group")
		require.ErrorContains(t, NewApplier(1, &durable{index: 9}).Prepare(db), "former group", "after a restart")
	}
}

// A durable machine that has stored the state of a Restore with a least index, or a later one, ends with the
// same state as one that has not.
func TestLeastIndexSurvivesAStart(t *testing.T) {
	m := new(durable)
	g := newAlone(t, m)
	g.apply("old")
	_, err := Replace(g, strings.NewReader("backup"), 50, 6, 1, 4)
	require.NoError(t, err)
	require.EqualValues(t, 50, m.index)
	g.apply("+new")
	for _, m := range []*durable{m, {index: 1}, {index: 50}} {
		g.start(m)
		require.Equal(t, "backup+new", m.String())
		require.EqualValues(t, 51, m.index)
	}
}
