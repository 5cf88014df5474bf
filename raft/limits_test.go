package raft

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"
)

// Tests of limits, of the log in memory, of rejected input, and of small types.

// R16: the size of uncommitted proposals is limited. Committed ones no longer count.
func TestUncommittedIsBounded(t *testing.T) {
	rn, s := lead(t, func(c *Config) { c.MaxUncommittedEntriesSize = 10; c.MaxInflightBytes = 1 })
	require.NoError(t, rn.Propose(bytes.Repeat([]byte("x"), 50)), "a single proposal may be larger")
	require.NoError(t, rn.Propose(nil), "an empty proposal is always accepted")
	require.Equal(t, ErrProposalDropped, rn.Propose([]byte("x")))
	require.True(t, rn.Raft.Prs[2].paused(), "the window counts bytes")
	workAll(t, rn, s)
	ack(t, rn, 2, 3)
	require.NoError(t, rn.Propose([]byte("x")))
	require.Error(t, rn.Raft.propose(nil))
}

// Within CommitLag, entries are written without a HardState. The HardState is written at once if the term
// changes, or if a durable commit index is requested (R4).
func TestCommitLag(t *testing.T) {
	rn, s := lead(t, func(c *Config) { c.LazyCommit, c.CommitLag = true, 3 })
	propose := func() Ready {
		require.NoError(t, rn.Propose([]byte("x")))
		rd := work(t, rn, s)
		require.Len(t, rd.Entries, 1)
		ack(t, rn, 2, rd.Entries[0].Index)
		for rn.HasReady() {
			require.False(t, work(t, rn, s).MustSync)
		}
		return rd
	}
	at := rn.Raft.RaftLog.durable.commit
	require.Less(t, at, uint64(3))
	written := 0
	for range 6 {
		before := rn.Raft.RaftLog.committed
		rd := propose()
		if IsEmptyHardState(rd.HardState) {
			require.Less(t, before, at+3)
		} else {
			require.Equal(t, eraftpb.HardState{Term: 2, Vote: 1, Commit: before}, rd.HardState)
			written, at = written+1, before
		}
		require.Equal(t, at, rn.Raft.RaftLog.durable.commit, "it is the last written index")
	}
	require.Equal(t, 2, written)

	propose()
	require.Less(t, rn.Raft.RaftLog.durable.commit, rn.Raft.RaftLog.committed)
	rn.Raft.RaftLog.durable.requested = true
	rd := rn.Ready()
	require.True(t, rd.MustSync)
	require.Equal(t, rn.Raft.RaftLog.committed, rd.HardState.Commit)
	rn.Persisted(rd.Number)
	require.Equal(t, rn.Raft.RaftLog.committed, rn.Raft.RaftLog.durable.commit)

	step(t, rn, appendOf(3, 2, rn.Raft.RaftLog.LastIndex(), 0, 3))
	rd = rn.Ready()
	require.Len(t, rd.Entries, 1)
	require.EqualValues(t, 3, rd.HardState.Term)
}

// R2: a follower whose log has a membership change knows, even after a crash, that the change before it is
// committed. Otherwise it could campaign among members that are two changes old.
func TestAChangeIsDurableWithTheCommitOfTheOneBefore(t *testing.T) {
	rn, s := asyncNode(t, 3, func(c *Config) { c.CommitLag = 64 }, 1, 2, 3)
	step(t, rn, appendOf(1, 1, 1, 1, 1))
	workAll(t, rn, s)
	step(t, rn, appendOf(1, 1, 2, 2))
	for rn.HasReady() {
		rd := rn.Ready()
		require.False(t, rd.MustSync, "a commit index alone needs no sync")
		rn.Persisted(rd.Number)
	}

	change := appendOf(1, 1, 2, 2, 1)
	change.Entries[0].EntryType = eraftpb.EntryType_EntryConfChangeV2
	step(t, rn, change)
	workAll(t, rn, s)
	hard, _, err := s.InitialState()
	require.NoError(t, err)
	require.EqualValues(t, 2, hard.Commit)
}

// With LazyCommit, a new commit index alone causes no message.
func TestLazyCommit(t *testing.T) {
	for _, lazy := range []bool{false, true} {
		rn, s := lead(t, func(c *Config) { c.LazyCommit = lazy })
		require.NoError(t, rn.Propose([]byte("x")))
		workAll(t, rn, s)
		ack(t, rn, 2, 3)
		msgs := workAll(t, rn, s)
		require.Equal(t, lazy, len(msgs) == 0)
		rn.Tick()
		msgs = workAll(t, rn, s)
		require.EqualValues(t, 3, msgs[0].Commit)
	}
}

// R16: if hundreds of thousands of entries differ, probing takes one round trip for each term.
func TestLongDivergentLog(t *testing.T) {
	const size = 200_000
	terms := func(term uint64) []eraftpb.Entry {
		ents := make([]eraftpb.Entry, size)
		for i := range ents {
			ents[i] = eraftpb.Entry{Term: term + uint64(i)/(size/4), Index: uint64(i) + 2}
		}
		return ents
	}
	follower, s := asyncNode(t, 1, nil, 1, 2)
	require.NoError(t, s.Append(terms(2)))
	follower, err := NewRawNode(&follower.Raft.cfg)
	require.NoError(t, err)
	leader, ls := asyncNode(t, 2, nil, 1, 2)
	require.NoError(t, ls.Append(terms(10)))
	ls.SetHardState(eraftpb.HardState{Term: 20})
	leader, err = NewRawNode(&leader.Raft.cfg)
	require.NoError(t, err)

	require.NoError(t, leader.Campaign())
	trips := 0
	for follower.Raft.RaftLog.LastIndex() != leader.Raft.RaftLog.LastIndex() || leader.Raft.State != StateLeader {
		trips++
		require.Less(t, trips, 20)
		for _, m := range workAll(t, leader, ls) {
			require.NoError(t, follower.Step(m))
		}
		for _, m := range workAll(t, follower, s) {
			require.NoError(t, leader.Step(m))
		}
	}
	require.Equal(t, leader.Raft.RaftLog.lastTerm(), follower.Raft.RaftLog.lastTerm())
}

// R16: the size of applied entries in memory is limited, and the memory is freed.
func TestCacheIsBounded(t *testing.T) {
	const limit = 64 << 10
	rn, s := asyncNode(t, 1, func(c *Config) { c.MaxCachedBytes = limit }, 1)
	require.NoError(t, rn.Campaign())
	workAll(t, rn, s)
	l := rn.Raft.RaftLog
	for range 5000 {
		require.NoError(t, rn.Propose(make([]byte, 100)))
		workAll(t, rn, s)
		require.LessOrEqual(t, len(l.entries)*(100+entryOverhead), limit+2*(100+entryOverhead))
		require.LessOrEqual(t, cap(l.entries), 4*limit/entryOverhead)
	}
	require.EqualValues(t, 5002, l.LastIndex())
	// All entries can still be read.
	for i := uint64(1); i <= l.LastIndex(); i++ {
		require.EqualValues(t, min(i, 2), mustTerm(l.Term(i)))
	}
	ents, err := l.entriesFrom(2, 0)
	require.NoError(t, err)
	require.Len(t, ents, entriesPerRead)
	require.EqualValues(t, 2, ents[0].Index)
}

// A restart loads only the entries that are not applied. The applied entries count as committed, even if the
// persisted commit index is lower.
func TestRestartLoadsOnlyWhatIsNeeded(t *testing.T) {
	s := NewMemoryStorage()
	ents := make([]eraftpb.Entry, 10)
	for i := range ents {
		ents[i] = eraftpb.Entry{Term: 1, Index: uint64(i) + 1}
	}
	require.NoError(t, s.Append(ents))
	s.SetHardState(eraftpb.HardState{Term: 1, Commit: 3})
	cfg := Config{ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: s, AsyncStorage: true, Applied: 6}
	rn, err := NewRawNode(&cfg)
	require.NoError(t, err)
	l := rn.Raft.RaftLog
	require.Len(t, l.entries, 4)
	require.EqualValues(t, 6, l.committed)
	require.EqualValues(t, 10, l.stabled)
	require.EqualValues(t, 1, mustTerm(l.Term(2)))
	require.False(t, rn.HasReady())
	require.EqualValues(t, 1, l.firstIndex())
	require.NoError(t, s.Compact(6))
	rn.Applied(6)
	require.EqualValues(t, 7, l.firstIndex())
	_, err = l.Term(2)
	require.Equal(t, ErrCompacted, err)

	for name, breakIt := range map[string]func(c *Config){
		"ID must not be 0":               func(c *Config) { c.ID = None },
		"HeartbeatTick is 0":             func(c *Config) { c.HeartbeatTick = 0 },
		"must be greater than Heartbeat": func(c *Config) { c.ElectionTick = 1 },
		"Storage is missing":             func(c *Config) { c.Storage = nil },
		"must not be negative":           func(c *Config) { c.MaxInflightMsgs = -1 },
		"outside of the persisted log":   func(c *Config) { c.Applied = 11 },
		"from 6 to 10":                   func(c *Config) { c.Applied = 5 },
		"lost entries":                   func(*Config) { s.SetHardState(eraftpb.HardState{Commit: 11}) },
	} {
		broken := cfg
		breakIt(&broken)
		_, err := NewRawNode(&broken)
		require.ErrorContains(t, err, name)
		require.Panics(t, func() { newRaft(&broken) })
	}
}

// brokenStorage returns the errors that are set.
type brokenStorage struct {
	*MemoryStorage
	initial, first, last, term, entries error
}

func (b *brokenStorage) InitialState() (eraftpb.HardState, eraftpb.ConfState, error) {
	return eraftpb.HardState{}, eraftpb.ConfState{}, b.initial
}
func (b *brokenStorage) FirstIndex() (uint64, error)                  { return 1, b.first }
func (b *brokenStorage) LastIndex() (uint64, error)                   { return 1, b.last }
func (b *brokenStorage) Term(uint64) (uint64, error)                  { return 0, b.term }
func (b *brokenStorage) Entries(_, _ uint64) ([]eraftpb.Entry, error) { return nil, b.entries }

func TestStorageErrorsAtStart(t *testing.T) {
	for name, s := range map[string]*brokenStorage{
		"reading the initial state": {initial: ErrUnavailable},
		"reading the first index":   {first: ErrUnavailable},
		"reading the last index":    {last: ErrUnavailable},
		"reading the term":          {term: ErrUnavailable},
		"reading entries 1 to 1":    {entries: ErrLogTemporarilyUnavailable},
	} {
		_, err := NewRawNode(&Config{ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: s})
		require.ErrorContains(t, err, name)
		if s.initial == nil {
			require.Panics(t, func() { newLog(s) })
		}
	}
}

// Impossible reports are errors of the owner, and panic.
func TestImpossibleReportsPanic(t *testing.T) {
	rn, _ := lead(t, nil)
	require.Panics(t, func() { rn.Persisted(99) })
	require.Panics(t, func() { rn.Applied(99) })
	require.Panics(t, func() { rn.Advance(Ready{}) })
	require.Panics(t, func() { rn.Raft.RaftLog.commitTo(99) })
	require.Panics(t, func() { rn.Raft.becomeCandidate() })
	rn.Raft.becomeFollower(2, None)
	require.Panics(t, func() { rn.Raft.becomeLeader() })
	require.Panics(t, func() { rn.Raft.RaftLog.maybeAppend(1, 1, []*eraftpb.Entry{{Term: 9, Index: 2}}) })
}

// A follower that receives a commit index beyond the end of its log has lost entries that it had
// acknowledged. It returns an error and does not change its state.
func TestALogThatWasSetBackIsNoticed(t *testing.T) {
	rn, _ := lead(t, nil)
	rn.Raft.becomeFollower(2, 2)
	last, committed := rn.Raft.RaftLog.LastIndex(), rn.Raft.RaftLog.committed
	err := rn.Step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, From: 2, To: 1, Term: 2, Commit: last + 3})
	require.Equal(t, &LostEntriesError{Acknowledged: last + 3, Last: last}, err)
	require.Equal(t, committed, rn.Raft.RaftLog.committed)
	require.NoError(t, rn.Step(eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgHeartbeat, From: 2, To: 1, Term: 2,
		Commit: last,
	}))
	require.Equal(t, last, rn.Raft.RaftLog.committed)
}

// Step rejects message types that only the node itself may create, and responses from nodes that are not
// members.
func TestStepRefuses(t *testing.T) {
	rn, _ := lead(t, nil)
	for _, mt := range []eraftpb.MessageType{
		eraftpb.MessageType_MsgHup, eraftpb.MessageType_MsgBeat, eraftpb.MessageType_MsgUnreachable,
		eraftpb.MessageType_MsgSnapStatus, eraftpb.MessageType_MsgCheckQuorum,
	} {
		require.Equal(t, ErrStepLocalMsg, rn.Step(eraftpb.Message{MsgType: mt, From: 2}))
	}
	for _, mt := range []eraftpb.MessageType{
		eraftpb.MessageType_MsgAppendResponse, eraftpb.MessageType_MsgHeartbeatResponse,
		eraftpb.MessageType_MsgRequestVoteResponse, eraftpb.MessageType_MsgRequestPreVoteResponse,
	} {
		require.Equal(t, ErrStepPeerNotFound, rn.Step(eraftpb.Message{MsgType: mt, From: 9, Term: 2}))
	}
	// A leader ignores messages that are only meaningful for others.
	require.NoError(t, rn.Step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgTimeoutNow, From: 2, Term: 2}))
	require.NoError(t, rn.Step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgTransferLeader, From: 9, Term: 2}))
	ack(t, rn, 2, 99)
	require.EqualValues(t, 2, rn.Raft.Prs[2].Match)
	require.False(t, rn.HasReady())
}

// Late and repeated rejections change nothing.
func TestStaleRejections(t *testing.T) {
	pr := Progress{Match: 5, Next: 10, State: ProgressReplicate}
	require.False(t, pr.maybeDecrease(5, 3))
	require.True(t, pr.maybeDecrease(9, 7))
	require.Equal(t, ProgressProbe, pr.State)
	require.EqualValues(t, 8, pr.Next)
	require.False(t, pr.maybeDecrease(9, 7))
	require.True(t, pr.maybeDecrease(7, 2))
	require.EqualValues(t, 6, pr.Next, "never before the match index")
	pr.becomeSnapshot(20)
	require.False(t, pr.maybeDecrease(20, 2))
	require.True(t, pr.paused())
	pr.becomeProbe()
	require.EqualValues(t, 21, pr.Next)
}

func TestInflightWindow(t *testing.T) {
	in := inflight{maxCount: 3, maxBytes: 100}
	for i := range uint64(3) {
		require.False(t, in.full())
		in.add(i+1, 10)
	}
	require.True(t, in.full())
	in.acked(2)
	require.False(t, in.full())
	in.add(4, 90)
	require.True(t, in.full(), "by bytes")
	in.acked(4)
	require.Zero(t, in.count)
	require.Zero(t, in.bytes)
	for i := range uint64(10) { // the ring grows while its content wraps around
		in.maxCount, in.maxBytes = 100, 1000
		in.add(i+5, 1)
		if i == 2 {
			in.acked(5)
		}
	}
	in.acked(9)
	require.Equal(t, 5, in.count)
	in.reset()
	require.False(t, in.full())
}

// Status and GetProgress return copies.
func TestStatusIsACopy(t *testing.T) {
	rn, _ := lead(t, func(c *Config) { c.MaxInflightMsgs = 4 })
	require.NoError(t, rn.Propose([]byte("x")))
	st := rn.Status()
	require.Equal(t, StateLeader, st.RaftState)
	require.EqualValues(t, 2, st.AppliedTerm)
	require.EqualValues(t, 4, st.Progress[2].Next)
	require.NoError(t, rn.Propose([]byte("y")))
	require.EqualValues(t, 4, st.Progress[2].Next)
	require.Contains(t, st.String(), "2: replicate match=2 next=4")
	st.Conf.Voters[0] = 9
	require.Equal(t, []uint64{1, 2, 3}, rn.Raft.peers)
	require.EqualValues(t, 2, rn.Raft.RaftLog.Committed())
	require.EqualValues(t, 2, rn.Raft.RaftLog.Stabled())

	rn.TransferLeader(2)
	require.Contains(t, rn.Status().String(), "transferee=2")
	rn.Raft.becomeFollower(3, None)
	require.Nil(t, rn.Status().Progress)
	rn.EntriesAvailable()
	rn.SnapshotAvailable()
	require.Equal(t, "StatePreCandidate", StatePreCandidate.String())
}

// Equal seeds give equal timeouts, and different seeds different ones.
func TestTimeoutsFollowTheSeed(t *testing.T) {
	timeouts := func(seed, id uint64) (drawn []int) {
		rn, _ := asyncNode(t, id, func(c *Config) { c.Seed = seed }, 1, 2, 3)
		for range 20 {
			rn.Raft.becomeFollower(rn.Raft.Term+1, None)
			drawn = append(drawn, rn.Raft.clock.electionTimeout)
		}
		return drawn
	}
	require.Equal(t, timeouts(1, 2), timeouts(1, 2))
	require.False(t, slices.Equal(timeouts(1, 2), timeouts(2, 2)))
	require.False(t, slices.Equal(timeouts(1, 2), timeouts(1, 3)))
}

func TestMemoryStorage(t *testing.T) {
	s := NewMemoryStorage()
	ents := []eraftpb.Entry{{Index: 1, Term: 1}, {Index: 2, Term: 1}, {Index: 3, Term: 2}}
	require.NoError(t, s.Append(ents))
	require.NoError(t, s.Append(nil))
	require.ErrorContains(t, s.Append([]eraftpb.Entry{{Index: 9}}), "gap")
	snap, err := s.CreateSnapshot(2, &eraftpb.ConfState{Voters: []uint64{1}}, []byte("state"))
	require.NoError(t, err)
	require.EqualValues(t, 1, snap.Metadata.Term)
	_, err = s.CreateSnapshot(2, nil, nil)
	require.Equal(t, ErrCompacted, err)
	_, err = s.CreateSnapshot(9, nil, nil)
	require.Equal(t, ErrUnavailable, err)
	later, err := s.CreateSnapshot(3, nil, nil)
	require.NoError(t, err)
	require.Equal(t, []uint64{1}, later.Metadata.ConfState.Voters)
	require.EqualValues(t, 2, snap.Metadata.Index, "a snapshot is not changed")

	require.NoError(t, s.Compact(2))
	require.Equal(t, ErrCompacted, s.Compact(2))
	require.Equal(t, ErrUnavailable, s.Compact(9))
	_, err = s.Entries(2, 3)
	require.Equal(t, ErrCompacted, err)
	_, err = s.Entries(3, 5)
	require.Equal(t, ErrUnavailable, err)
	got, err := s.Entries(3, 4)
	require.NoError(t, err)
	require.Equal(t, ents[2:], got)
	_, err = s.Term(1)
	require.Equal(t, ErrCompacted, err)
	_, err = s.Term(4)
	require.Equal(t, ErrUnavailable, err)
	require.EqualValues(t, 1, mustTerm(s.Term(2)))
	require.Equal(t, ErrCompacted, s.ApplySnapshot(snap))
	require.NoError(t, s.Append([]eraftpb.Entry{{Index: 1}, {Index: 2}}), "compacted entries are ignored")
	require.Panics(t, func() { mustTerm(s.Term(9)) })
}

func TestDiffu(t *testing.T) {
	require.Empty(t, diffu("a\nb", "a\nb"))
	require.Equal(t, "  a\n- b\n+ c\n- \n+ d\n", diffu("a\nb", "a\nc\nd"))
}

// Heartbeats can overtake a large probe on a slow link. Their responses must not make the leader send its
// entries again and again.
func TestAnUnansweredProbeIsRepeatedWithoutEntries(t *testing.T) {
	rn, s := lead(t, nil)
	rn.ReportUnreachable(2)
	entriesSent := func() (appends, entries int) {
		for _, m := range workAll(t, rn, s) {
			if m.To == 2 && m.MsgType == eraftpb.MessageType_MsgAppend {
				appends, entries = appends+1, entries+len(m.Entries)
			}
		}
		return appends, entries
	}
	before := rn.Raft.RaftLog.LastIndex()
	require.NoError(t, rn.Propose([]byte("large")))
	_, entries := entriesSent()
	require.Equal(t, 1, entries, "the probe")

	for range 3 {
		step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeatResponse, From: 2, To: 1, Term: rn.Raft.Term})
		appends, entries := entriesSent()
		require.Equal(t, 1, appends)
		require.Zero(t, entries)
	}

	ack(t, rn, 2, before) // so the first probe was lost
	_, entries = entriesSent()
	require.Equal(t, 1, entries)
}
