package replica_test

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// lasting is a DurableMachine whose state outlives its host.
type lasting struct {
	list
	index    uint64
	restores int
}

func (m *lasting) Apply(e replica.Entry) []byte { m.index = e.Index; return m.list.Apply(e) }
func (m *lasting) Applied() (uint64, error)     { return m.index, nil }
func (m *lasting) Restore(io.Reader) error      { panic("RestoreAt is called instead") }

func (m *lasting) Snapshot() (func(io.Writer) error, error) { return replica.JSON(&m.list).Snapshot() }

func (m *lasting) RestoreAt(r io.Reader, index uint64) error {
	m.list, m.index = list{}, index
	m.restores++
	return json.NewDecoder(r).Decode(&m.list)
}

// foreign returns a machine with n commands of another group.
func foreign(n int) *lasting {
	return &lasting{list: list{slices.Repeat([]string{"foreign"}, n)}, index: uint64(n)}
}

// startWith starts a host with a directory and this machine.
func (r *rig) startWith(addr string, m replica.StateMachine) *replica.Group {
	c := r.config
	c.InMemory, c.Addr, c.Dir = false, addr, filepath.Join(c.Dir, addr[:1])
	c.New = func(uint64) replica.StateMachine { return m }
	h, err := replica.StartInBubble(c)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = h.Close() })
	return h.Group(1)
}

// alone starts a host that founds group 1, or has it already, and applies commands.
func (r *rig) alone(m replica.StateMachine, commands ...string) *replica.Group {
	g, err := r.startWith("a:1", m).Host().CreateOrFound(r.ctx, 1, []string{"a:1"})
	require.NoError(r.t, err)
	for _, c := range commands {
		_, err := g.Apply(r.ctx, []byte(c))
		require.NoError(r.t, err)
	}
	return g
}

func (r *rig) expectLasting(g *replica.Group, m *lasting, want ...string) {
	r.until("the replica has the group's state", func() bool {
		var have []string
		_, err := g.Read(r.ctx, replica.Linearizable, func() { have = slices.Clone(m.All) })
		return err == nil && slices.Equal(have, want)
	})
}

func TestNewGroupRefusesTheFilesOfAFormerOne(t *testing.T) {
	for name, end := range map[string]func(*rig, *replica.Group){
		"deleted": func(r *rig, g *replica.Group) {
			require.NoError(r.t, g.Delete(r.ctx))
			require.NoError(r.t, g.Close())
		},
		"wiped": func(r *rig, g *replica.Group) {
			require.NoError(r.t, g.Close())
			require.NoError(r.t, os.RemoveAll(filepath.Join(r.config.Dir, "a")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, m := newRig(t), new(lasting)
				end(r, r.alone(m, "a", "b"))
				for range 2 { // a restart does not make the files its own
					g := r.alone(m)
					_, err := g.Read(r.ctx, replica.Linearizable, nil)
					require.ErrorIs(t, err, replica.ErrStopped)
					require.ErrorContains(t, err, "former group")
					require.ErrorIs(t, g.Restore(r.ctx, strings.NewReader(backup)), replica.ErrStopped)
					require.NoError(t, g.Close())
				}
				require.Equal(t, []string{"a", "b"}, m.All)
				m = new(lasting)
				r.expectLasting(r.alone(m, "new"), m, "new")
			})
		})
	}
}

func TestSnapshotReplacesTheFilesOfANewMember(t *testing.T) {
	for _, stored := range []int{1, 2, 9} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			a := r.alone(new(lasting), "a", "b")
			r.until("the group has a snapshot", func() bool { return a.Status().Snapshot > 0 })
			m := foreign(stored)
			b := r.startWith("b:1", m)
			require.NoError(t, b.Join(r.ctx, "a:1"))
			r.expectLasting(b, m, "a", "b")
			_, err := a.Apply(r.ctx, []byte("c"))
			require.NoError(t, err)
			r.expectLasting(b, m, "a", "b", "c")
			require.NoError(t, b.Close())
			r.expectLasting(r.startWith("b:1", m), m, "a", "b", "c")
			require.Equal(t, 1, m.restores, "after the restore the state is the replica's own")
		})
	}
}

func TestFilesAheadOfTheLogAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		g := r.alone(new(lasting), "a", "b")
		r.until("the group has a snapshot", func() bool { return g.Status().Snapshot > 0 })
		require.NoError(t, g.Close())
		m := foreign(9)
		r.expectLasting(r.alone(m), m, "a", "b")
	})
}

// versioned ignores the commands up to the index in its state.
type versioned struct{ Last, Sum uint64 }

func (v *versioned) Apply(e replica.Entry) []byte {
	if e.Index > v.Last {
		v.Last, v.Sum = e.Index, v.Sum+1
	}
	return nil
}

func TestIndexesContinueAboveARestoredState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, v := newRig(t), new(versioned)
		a := r.alone(replica.JSON(new(versioned)), "+1")
		b := r.startWith("b:1", replica.JSON(v))
		require.NoError(t, b.Join(r.ctx, "a:1"))
		next := func(index, sum uint64) {
			result, err := b.Apply(r.ctx, nil)
			require.NoError(t, err)
			require.Equal(t, index, result.Index)
			_, err = b.Read(r.ctx, replica.Linearizable, func() { require.Equal(t, versioned{index, sum}, *v) })
			require.NoError(t, err)
		}
		require.NoError(t, b.RestoreAbove(r.ctx, strings.NewReader(`{"Last":5000,"Sum":7}`), 5000))
		next(5001, 8)
		require.NoError(t, a.RestoreAbove(r.ctx, strings.NewReader(`{"Last":3,"Sum":1}`), 3))
		next(5002, 2) // an index never decreases
		require.NoError(t, b.Close())
		v = new(versioned)
		b = r.startWith("b:1", replica.JSON(v))
		next(5003, 3)

		err := a.RestoreAbove(r.ctx, strings.NewReader(`{}`), 1<<63)
		require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
	})
}
