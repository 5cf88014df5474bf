package machine

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// text is a state machine that appends each command.
type text struct{ bytes.Buffer }

func (m *text) Apply(e Entry) []byte {
	m.Write(e.Command)
	return []byte(fmt.Sprint(e.Index, " ", e.Time.UnixNano()))
}

func (m *text) Snapshot() (func(io.Writer) error, error) {
	state := bytes.Clone(m.Bytes())
	return func(w io.Writer) error { _, err := w.Write(state); return err }, nil
}

func (m *text) Restore(r io.Reader) error {
	m.Reset()
	_, err := m.ReadFrom(r)
	return err
}

// commit writes a command as the raftstore does.
func commit(t *testing.T, db engine.Engine, group uint64, at Position, now int64, command string) {
	commitAll(t, db, group, at, now, []Command{{Data: []byte(command)}})
}

func commitAll(t *testing.T, db engine.Engine, group uint64, at Position, now int64, all []Command) {
	batch := db.NewBatch()
	p := part(group, at, &metapb.RegionEpoch{Version: 1}, now, all)
	require.NoError(t, entry.DecodeOps(p.Body, func(_ entry.Op, cf engine.CF, key, value []byte) error {
		batch.Put(cf, key, value)
		return nil
	}))
	state, err := (&raft_serverpb.RaftApplyState{CommitTerm: at.Term}).Marshal()
	require.NoError(t, err)
	batch.Put(engine.Local, keys.ApplyState(group), state)
	require.NoError(t, batch.Commit(false))
}

func advance(t *testing.T, a *Applier, db engine.Engine) Progress {
	require.NoError(t, a.Prepare(db))
	snap := db.NewSnapshot()
	defer func() { _ = snap.Close() }()
	p, err := a.Advance(snap, 1<<20)
	require.NoError(t, err)
	require.False(t, p.More)
	p.Results = slices.Clone(p.Results)
	return p
}

// Each call learns how its command ended: by its result, by a rejection, or because the log went on without
// it.
func TestCalls(t *testing.T) {
	db, m, calls := memdb.New(), new(text), new(Calls)
	a := NewApplier(1, m)
	ended := make(map[string]Answer)
	add := func(term uint64, name string) Position {
		return calls.Add(term, 1, func(_ int, a Answer) {
			require.NotContains(t, ended, name)
			ended[name] = a
		})
	}
	first, refused, replaced := add(6, "first"), add(6, "refused"), add(6, "replaced")
	require.True(t, first.Before(refused))
	calls.Proposed(refused, &region.ServerIsBusyError{})
	calls.Proposed(first, nil)
	calls.Proposed(replaced, region.ErrUndetermined)
	require.Len(t, ended, 1)
	require.Equal(t, Rejected, ended["refused"].Outcome)

	commit(t, db, 1, first, 10, "a")
	p := advance(t, a, db)
	calls.Advanced(&p)
	require.Equal(t, Answer{Result: Result{At: first, Index: 1, Data: []byte("1 10")}}, ended["first"])
	require.NotContains(t, ended, "replaced", "another leader may still commit it")

	commit(t, db, 1, Position{7, 1}, 5, "b") // of another leader, whose clock is behind
	p = advance(t, a, db)
	calls.Advanced(&p)
	require.Equal(t, Rejected, ended["replaced"].Outcome)
	require.Equal(t, "2 10", string(p.Results[0].Data))

	add(8, "open")
	calls.Abandon(errors.New("closed"))
	require.Equal(t, Undetermined, ended["open"].Outcome)
	require.Equal(t, "ab", m.String())
}

// One sync of the engine makes the snapshots of all groups durable, so one group's sync may answer for the
// others. After a power failure, each group continues from its snapshot and the commands after it.
func TestTwoGroupsLosePower(t *testing.T) {
	db := memdb.New()
	groups, want := []uint64{1, 2}, map[uint64]string{}
	for _, group := range groups {
		a, trimmer := NewApplier(group, new(text)), NewTrimmer(group)
		for i := range uint64(10) {
			want[group] += fmt.Sprint(group, i, ",")
			commit(t, db, group, Position{6, i + 1}, 1, fmt.Sprint(group, i, ","))
		}
		advance(t, a, db)
		image, err := trimmer.Begin(a, 9, 1)
		require.NoError(t, err)
		require.NotNil(t, image)
		want[group] += "later"
		commit(t, db, group, Position{6, 11}, 1, "later")
		advance(t, a, db)
		require.NoError(t, trimmer.Write(image, db))
		require.NoError(t, trimmer.Applied(&apply.Effects{}, db))
	}
	require.NoError(t, db.Sync())
	for _, group := range groups {
		commit(t, db, group, Position{6, 12}, 1, "lost")
	}
	db = db.Crash(func(int) int { return 0 })
	for _, group := range groups {
		m := new(text)
		p := advance(t, NewApplier(group, m), db)
		require.Equal(t, want[group], m.String())
		require.Equal(t, Position{6, 10}, p.Restored)
		require.Len(t, p.Results, 1, "the snapshot replaces the other commands")
		require.EqualValues(t, 11, p.Results[0].Index)
	}
}

// A snapshot does not replace anything if the raftstore has replaced its parts, which it began to write
// before.
func TestSnapshotLosesAgainstAReceivedOne(t *testing.T) {
	db, trimmer := memdb.New(), NewTrimmer(1)
	a := NewApplier(1, new(text))
	commit(t, db, 1, Position{6, 1}, 1, "a")
	advance(t, a, db)
	image, err := trimmer.Begin(a, 9, 1)
	require.NoError(t, err)
	install := &apply.Effects{Install: &apply.Installation{Region: &metapb.Region{Id: 1}}}
	require.NoError(t, trimmer.Applied(install, db))
	require.NoError(t, trimmer.Write(image, db))
	require.NoError(t, trimmer.Applied(&apply.Effects{}, db))
	require.Len(t, advance(t, NewApplier(1, new(text)), db).Results, 1)
	commit(t, db, 1, Position{6, 2}, 1, "b")
	advance(t, a, db)
	next, err := trimmer.Begin(a, 9, 0)
	require.NoError(t, err)
	require.NotNil(t, next, "the next snapshot can begin")
}

// Large snapshots have several parts. A missing part is an error, and not a shorter state.
func TestLargeSnapshot(t *testing.T) {
	db, trimmer := memdb.New(), NewTrimmer(1)
	a, large := NewApplier(1, new(text)), string(bytes.Repeat([]byte("0123456789"), PartSize/4))
	commit(t, db, 1, Position{6, 1}, 1, large)
	advance(t, a, db)
	image, err := trimmer.Begin(a, 9, 1)
	require.NoError(t, err)
	require.NoError(t, trimmer.Write(image, db))
	require.NoError(t, trimmer.Applied(&apply.Effects{}, db))
	m := new(text)
	restored := NewApplier(1, m)
	advance(t, restored, db)
	require.Equal(t, large, m.String())

	// The next snapshot is of the restored machine.
	commit(t, db, 1, Position{6, 2}, 1, large)
	advance(t, restored, db)
	image, err = trimmer.Begin(restored, 9, 1)
	require.NoError(t, err)
	require.NoError(t, trimmer.Write(image, db))
	require.NoError(t, trimmer.Applied(&apply.Effects{}, db))
	advance(t, NewApplier(1, m), db)
	require.Equal(t, large+large, m.String())

	batch := db.NewBatch()
	batch.Delete(engine.Default, tagged(1, partTag, 6, 2, 9, 2))
	require.NoError(t, batch.Commit(false))
	snap := db.NewSnapshot()
	_, err = NewApplier(1, new(text)).Advance(snap, 1)
	require.Error(t, err)
	require.NoError(t, snap.Close())
}

// Every step on the way to other roles is a valid change, and the last one leaves the wanted roles.
func TestNextChange(t *testing.T) {
	first := FirstRegion(1, 7, []*metapb.Peer{{Id: 1, StoreId: 101}, {Id: 2, StoreId: 102}, {Id: 3, StoreId: 103}})
	number, ok := NumberOf(first)
	require.True(t, ok)
	require.EqualValues(t, 7, number)
	for _, wanted := range [][]Wanted{
		{{104, Voter}},
		{{104, Learner}, {105, Learner}},
		{{104, Voter}, {101, Gone}},
		{{101, Gone}, {102, Gone}, {103, Gone}, {104, Voter}, {105, Voter}, {106, Voter}},
		{{101, Learner}, {104, Voter}},
		{{103, Gone}, {104, Gone}},
		{{101, Voter}},
	} {
		r, steps := region.Clone(first), 0
		used := map[uint64]bool{1: true, 2: true, 3: true}
		for changes := NextChange(r, wanted); changes != nil; changes = NextChange(r, wanted) {
			for _, c := range changes {
				if region.FindPeer(r, c.Peer.Id) == nil {
					require.False(t, used[c.Peer.Id], "the ID %d is used again", c.Peer.Id)
					used[c.Peer.Id] = true
				}
			}
			next, err := rules.ChangeMembers(r, changes)
			require.NoError(t, err, "%v", wanted)
			for _, p := range next.Peers { // the group leaves the joint configuration by itself
				switch p.Role {
				case metapb.PeerRole_IncomingVoter:
					p.Role = metapb.PeerRole_Voter
				case metapb.PeerRole_DemotingVoter:
					p.Role = metapb.PeerRole_Learner
				}
			}
			r = next
			steps++
			require.Less(t, steps, 10)
		}
		for _, w := range wanted {
			require.Equal(t, w.Role, RoleOf(r, w.Number), "%v", wanted)
		}
	}
}

// witness records what an Observer sees.
type witness struct {
	m    *text
	seen []string
}

func (w *witness) Skipped() { w.seen = append(w.seen, "skipped") }

func (w *witness) Marked(mark, index uint64) {
	w.seen = append(w.seen, fmt.Sprint(mark, index, " ", w.m.String()))
}

func TestMarks(t *testing.T) {
	db := memdb.New()
	start := func() (*Applier, *witness) {
		w := &witness{m: new(text)}
		a := NewApplier(1, w.m)
		a.Observer = w
		return a, w
	}
	a, w := start()
	commitAll(t, db, 1, Position{1, 1}, 0, []Command{{Data: []byte("a")}, Mark(7), {Data: []byte("b")}})
	p := advance(t, a, db)
	require.Equal(t, []string{"7 1 a"}, w.seen, "also among commands that were proposed together")
	require.True(t, p.Results[1].Expired)
	require.EqualValues(t, 2, p.Results[2].Index)

	trimmer := NewTrimmer(1)
	image, err := trimmer.Begin(a, 1, 1)
	require.NoError(t, err)
	require.NoError(t, trimmer.Write(image, db))
	require.NoError(t, trimmer.Applied(new(apply.Effects), db))
	commitAll(t, db, 1, Position{1, 2}, 0, []Command{Mark(8)})
	a, w = start()
	advance(t, a, db)
	require.Equal(t, []string{"skipped", "8 2 ab"}, w.seen)
}
