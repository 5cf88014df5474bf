package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/registration"
)

var t0 = time.Unix(1_000_000, 0)

// region returns a region with a peer on each store. Peer ids are region*100+store, and the first peer leads.
func newRegion(id uint64, start, end string, version, confVer, term uint64, stores ...uint64) *Region {
	r := &Region{
		Meta: &metapb.Region{
			Id: id, StartKey: []byte(start), EndKey: []byte(end),
			RegionEpoch: &metapb.RegionEpoch{Version: version, ConfVer: confVer},
		},
		Term: term,
	}
	for _, s := range stores {
		r.Meta.Peers = append(r.Meta.Peers, &metapb.Peer{Id: id*100 + s, StoreId: s})
	}
	if len(stores) > 0 {
		r.Leader = r.Meta.Peers[0]
	}
	return r
}

func put(t require.TestingT, p *Cluster, r *Region) Change {
	change, err := p.CheckRegion(r)
	require.NoError(t, err)
	p.PutRegion(r, change)
	return change
}

func stale(t require.TestingT, p *Cluster, r *Region) {
	_, err := p.CheckRegion(r)
	var staleErr *StaleError
	require.ErrorAs(t, err, &staleErr)
	require.NotEmpty(t, err.Error())
}

func withStores(n int) *Cluster {
	p := New()
	p.SetCluster(&metapb.Cluster{Id: 1})
	for id := uint64(1); id <= uint64(n); id++ {
		p.PutStore(&metapb.Store{Id: id, Address: fmt.Sprintf("s%d", id), Version: "8.5.0"}, t0)
		p.HearStore(id, StoreStats{}, t0, t0)
	}
	return p
}

// P3: a report is stale if its version, conf version or term is lower than the known one.
func TestStaleHeartbeatsAreRefused(t *testing.T) {
	p := withStores(3)
	put(t, p, newRegion(1, "", "", 5, 5, 7, 1, 2, 3))
	stale(t, p, newRegion(1, "", "", 4, 5, 7, 1, 2, 3)) // version
	stale(t, p, newRegion(1, "", "", 5, 4, 7, 1, 2, 3)) // conf version
	stale(t, p, newRegion(1, "", "", 5, 5, 6, 1, 2, 3)) // a deposed leader, same epoch
	stale(t, p, newRegion(1, "", "", 6, 4, 8, 1, 2, 3)) // newer in one part, older in the other
	require.Equal(t, uint64(7), p.Region(1).Term)
	// For a region with an unknown term, only the epoch counts.
	_, err := p.CheckRegion(newRegion(1, "", "", 5, 5, 0, 1, 2, 3))
	require.NoError(t, err)
	require.True(t, put(t, p, newRegion(1, "", "", 5, 5, 8, 2, 1, 3)).Leader)
}

// P3, P4: of overlapping regions, the one with the higher version remains. The others leave holes until they
// report again.
func TestOverlappingRegionsHigherVersionWins(t *testing.T) {
	p := withStores(1)
	put(t, p, newRegion(1, "a", "m", 3, 1, 1, 1))
	put(t, p, newRegion(2, "m", "z", 3, 1, 1, 1))
	stale(t, p, newRegion(3, "k", "p", 2, 1, 1, 1))
	require.Equal(t, 2, p.RegionCount())
	change := put(t, p, newRegion(3, "k", "p", 4, 1, 1, 1))
	require.Len(t, change.Overlapped, 2)
	require.Equal(t, 1, p.RegionCount())
	require.Nil(t, p.RegionOf([]byte("b")), "a hole until the others report again")
	require.Equal(t, uint64(3), p.RegionOf([]byte("k")).ID())
	// A displaced region comes back with its new range.
	put(t, p, newRegion(1, "a", "k", 4, 1, 1, 1))
	require.Equal(t, uint64(1), p.RegionOf([]byte("b")).ID())
}

// P3, P4: a region that was merged or displaced does not come back with an old report.
func TestHolesAreNotFilledWithThePast(t *testing.T) {
	p := New()
	put(t, p, newRegion(1, "", "m", 4, 2, 7, 1))
	put(t, p, newRegion(2, "", "", 5, 1, 9, 1)) // region 1 was merged into it
	put(t, p, newRegion(2, "m", "", 6, 1, 9, 1))
	stale(t, p, newRegion(1, "", "m", 3, 2, 6, 2))
	stale(t, p, newRegion(1, "", "m", 4, 2, 6, 2))
	stale(t, p, newRegion(1, "", "m", 4, 1, 7, 2))
	put(t, p, newRegion(1, "", "m", 6, 2, 7, 1))
	stale(t, p, newRegion(1, "", "m", 5, 2, 7, 1))
}

// The memory for merged regions is limited, and contains the latest ones.
func TestMergedRegionsAreForgottenInTheEnd(t *testing.T) {
	p := New()
	put(t, p, newRegion(1, "a", "z", 1, 1, 6, 1, 2, 3))
	for i := range uint64(3 * maxDisplaced) {
		put(t, p, newRegion(i+2, "a", "z", i+2, 1, 6, 1, 2, 3))
	}
	require.Len(t, p.displaced, maxDisplaced)
	require.LessOrEqual(t, len(p.displacedIDs), maxDisplaced)
	last := uint64(3*maxDisplaced) + 1
	require.NotNil(t, p.displaced[last-1])
	put(t, p, newRegion(last-1, "a", "z", last+1, 1, 6, 1, 2, 3))
	require.Nil(t, p.displaced[last-1])
}

// P4: the two parts of a split may report in any order.
func TestSplitReportsInAnyOrder(t *testing.T) {
	for _, order := range [][]int{{0, 1}, {1, 0}} {
		p := withStores(1)
		put(t, p, newRegion(1, "", "", 1, 1, 1, 1))
		halves := []*Region{newRegion(2, "", "m", 2, 1, 1, 1), newRegion(1, "m", "", 2, 1, 1, 1)}
		for _, i := range order {
			put(t, p, halves[i])
		}
		require.Equal(t, uint64(2), p.RegionOf([]byte("a")).ID())
		require.Equal(t, uint64(1), p.RegionOf([]byte("m")).ID())
		require.Equal(t, uint64(2), p.RegionBefore([]byte("m")).ID())
		require.Nil(t, p.RegionBefore([]byte("a")))
		stale(t, p, newRegion(1, "", "", 1, 1, 9, 1))
		require.Equal(t, Tally{Regions: 2, Leaders: 2, RegionWeight: 2, LeaderWeight: 2}, p.Tally(1))
	}
}

func TestChangeSaysWhatToSave(t *testing.T) {
	p := withStores(3)
	require.Equal(t, Change{Meta: true, Leader: true, New: true}, put(t, p, newRegion(1, "", "", 1, 1, 1, 1, 2)))
	require.Equal(t, Change{}, put(t, p, newRegion(1, "", "", 1, 1, 1, 1, 2)), "nothing changed, nothing is saved")
	require.Equal(t, Change{Leader: true}, put(t, p, newRegion(1, "", "", 1, 1, 2, 2, 1)).withoutMeta())
	require.True(t, put(t, p, newRegion(1, "", "", 1, 2, 2, 2, 1, 3)).Meta)
}

// withoutMeta ignores Meta, because the order of the helper's peers depends on the leader.
func (c Change) withoutMeta() Change {
	c.Meta = false
	return c
}

func TestTallyFollowsHeartbeats(t *testing.T) {
	p := withStores(3)
	r := newRegion(1, "", "", 1, 1, 1, 1, 2)
	r.Load.Size = 100
	put(t, p, r)
	r = newRegion(1, "", "", 1, 2, 1, 2, 3)
	r.Load.Size = 40
	put(t, p, r)
	require.Equal(t, Tally{}, p.Tally(1))
	require.Equal(t, Tally{Regions: 1, Leaders: 1, RegionSize: 40, LeaderSize: 40, RegionWeight: 1, LeaderWeight: 1},
		p.Tally(2))
	require.Equal(t, Tally{Regions: 1, RegionSize: 40, RegionWeight: 1}, p.Tally(3))
}

func TestStoreStates(t *testing.T) {
	p := New()
	p.PutStore(&metapb.Store{Id: 1}, t0)
	require.Equal(t, Disconnected, p.Store(1).State(t0), "registered, but not heard of")
	require.Equal(t, Down, p.Store(1).State(t0.Add(DownAfter+1)))
	require.False(t, p.HearStore(2, StoreStats{}, t0, t0))
	require.True(t, p.HearStore(1, StoreStats{Capacity: 5}, t0, t0))
	require.Equal(t, Up, p.Store(1).State(t0.Add(DisconnectedAfter)))
	require.Equal(t, Disconnected, p.Store(1).State(t0.Add(DisconnectedAfter+1)))
	require.Equal(t, Disconnected, p.Store(1).State(t0.Add(DownAfter)))
	require.Equal(t, Down, p.Store(1).State(t0.Add(DownAfter+1)))
	p.PutStore(&metapb.Store{Id: 1, State: metapb.StoreState_Offline}, t0)
	require.Equal(t, uint64(5), p.Store(1).Stats.Capacity, "what heartbeats told stays")
	require.Equal(t, Offline, p.Store(1).State(t0))
	p.PutStore(&metapb.Store{Id: 1, State: metapb.StoreState_Tombstone}, t0)
	require.Equal(t, Tombstone, p.Store(1).State(t0))
	require.Equal(t, "Tombstone", Tombstone.String())
}

// S19: an address belongs to one store, and a tombstone does not come back.
func TestCheckStore(t *testing.T) {
	p := withStores(2)
	p.PutStore(&metapb.Store{Id: 3, Address: "s3", Version: "8.5.0", State: metapb.StoreState_Tombstone}, t0)
	check := func(id uint64, addr, version string) error {
		return p.CheckStore(&metapb.Store{Id: id, Address: addr, Version: version}, registration.Store{}, t0)
	}
	require.NoError(t, check(4, "s4", "8.5.0"))
	require.NoError(t, check(4, "s3", "8.5.0"), "a buried store's address is free")
	require.NoError(t, check(1, "elsewhere", "8.5.0"), "a store may move")
	require.NoError(t, check(4, "s4", "8.5.0-alpha"))
	require.NoError(t, check(4, "s4", "v9.0.0"))
	require.ErrorContains(t, check(4, "s1", "8.5.0"), "duplicated store address: ")
	require.ErrorContains(t, check(2, "s1", "8.5.0"), "already registered by ")
	require.EqualError(t, check(4, "s4", "8.4.9"), "version should compatible with version  8.5.0, got 8.4.9")
	require.EqualError(t, check(4, "s4", ""), "version should compatible with version  8.5.0, got 1.0.0")
	require.ErrorContains(t, check(4, "s4", "new"), "must look like 8.5.0")
	require.ErrorContains(t, check(4, "", "8.5.0"), "no address")
	require.ErrorContains(t, check(0, "s4", "8.5.0"), "invalid put store")
	var buried *TombstoneError
	require.ErrorAs(t, check(3, "s3", "8.5.0"), &buried)
	require.Equal(t, "8.5.0", p.Version())
	require.Empty(t, New().Version())
}

func TestCheckBootstrap(t *testing.T) {
	good := func() (*metapb.Store, *metapb.Region) {
		return &metapb.Store{Id: 1, Address: "a", Version: "8.5.0"},
			&metapb.Region{Id: 2, Peers: []*metapb.Peer{{Id: 3, StoreId: 1}}}
	}
	s, r := good()
	require.NoError(t, CheckBootstrap(s, r))
	for _, spoil := range []func(*metapb.Store, *metapb.Region){
		func(s *metapb.Store, _ *metapb.Region) { s.Id = 0 },
		func(s *metapb.Store, _ *metapb.Region) { s.Address = "" },
		func(s *metapb.Store, _ *metapb.Region) { s.Version = "x" },
		func(_ *metapb.Store, r *metapb.Region) { r.Id = 0 },
		func(_ *metapb.Store, r *metapb.Region) { r.StartKey = []byte("a") },
		func(_ *metapb.Store, r *metapb.Region) { r.EndKey = []byte("a") },
		func(_ *metapb.Store, r *metapb.Region) { r.Peers = nil },
		func(_ *metapb.Store, r *metapb.Region) { r.Peers[0].Id = 0 },
		func(_ *metapb.Store, r *metapb.Region) { r.Peers[0].StoreId = 9 },
	} {
		s, r := good()
		spoil(s, r)
		require.Error(t, CheckBootstrap(s, r))
	}
	require.Error(t, CheckBootstrap(nil, r))
	require.Error(t, CheckBootstrap(s, nil))
}

func TestCheckSplit(t *testing.T) {
	p := withStores(1)
	put(t, p, newRegion(1, "", "", 2, 2, 1, 1))
	require.NoError(t, p.CheckSplit(newRegion(1, "", "", 2, 2, 1, 1).Meta))
	require.EqualError(t, p.CheckSplit(newRegion(1, "", "", 1, 2, 1, 1).Meta),
		"invalid region epoch, request: conf_ver:2 version:1 , current: conf_ver:2 version:2 ")
	require.ErrorContains(t, p.CheckSplit(newRegion(9, "", "", 1, 2, 1, 1).Meta), "region 9 not found")
}

func TestScanRanges(t *testing.T) {
	p := withStores(1)
	for i, r := range []string{"ac", "ce", "eg", "ik"} {
		put(t, p, newRegion(uint64(i+1), r[:1], r[1:], 1, 1, 1, 1))
	}
	scan := func(limit int, ranges ...string) ([]uint64, bool) {
		var list []keyrange.Range
		for _, r := range ranges {
			list = append(list, keyrange.Range{Start: []byte(r[:1]), End: []byte(r[1:])})
		}
		found, whole := p.ScanRanges(list, limit)
		var ids []uint64
		for _, r := range found {
			ids = append(ids, r.ID())
		}
		return ids, whole
	}
	for _, c := range []struct {
		limit  int
		ranges []string
		ids    []uint64
		whole  bool
	}{
		{0, []string{"ag"}, []uint64{1, 2, 3}, true},
		{0, []string{"bd", "df"}, []uint64{1, 2, 3}, true},
		{2, []string{"bd", "df"}, []uint64{1, 2}, true},
		{3, []string{"bd", "df"}, []uint64{1, 2, 3}, true},
		{1, []string{"ag"}, []uint64{1}, true},
		{3, []string{"ak"}, []uint64{1, 2, 3}, true}, // the hole is after the last region that is returned
		{3, []string{"ad", "dk"}, []uint64{1, 2, 3}, true},
		{4, []string{"ak"}, []uint64{1, 2, 3, 4}, false},
		{0, []string{"ah"}, []uint64{1, 2, 3}, false},
		{0, []string{"fj"}, []uint64{3, 4}, false},
		{0, []string{"gh"}, nil, false},
		{0, []string{"i"}, []uint64{4}, false},
		{0, nil, nil, true},
	} {
		ids, whole := scan(c.limit, c.ranges...)
		require.Equal(t, c.ids, ids, "%v", c)
		require.Equal(t, c.whole, whole, "%v", c)
	}
}

func TestCheckRanges(t *testing.T) {
	for ranges, want := range map[string]string{
		"ac ce": "", "ac d": "", "aa": "", "ca": "range 1 ends at 61, before its start 63",
		"ac bd": "range 2 begins at 62, before the end 63 of the range before it",
		"a cd":  "range 2 begins at 63, before the end  of the range before it",
	} {
		var list []keyrange.Range
		for _, r := range strings.Fields(ranges) {
			list = append(list, keyrange.Range{Start: []byte(r[:1]), End: []byte(r[1:])})
		}
		err := CheckRanges(list)
		if want == "" {
			require.NoError(t, err, ranges)
		} else {
			require.EqualError(t, err, want)
		}
	}
}

func TestLostQuorum(t *testing.T) {
	const voter, incoming, demoting, learner = metapb.PeerRole_Voter, metapb.PeerRole_IncomingVoter,
		metapb.PeerRole_DemotingVoter, metapb.PeerRole_Learner
	for _, c := range []struct {
		roles  []metapb.PeerRole // of the peers on stores 1, 2, …
		dead   []uint64
		lost   []uint64
		voters int
	}{
		{[]metapb.PeerRole{voter}, nil, nil, 0},
		{[]metapb.PeerRole{voter}, []uint64{1}, []uint64{1}, 1},
		{[]metapb.PeerRole{voter, voter}, []uint64{1}, []uint64{1}, 2},
		{[]metapb.PeerRole{voter, voter, voter}, []uint64{3}, nil, 0},
		{[]metapb.PeerRole{voter, voter, voter}, []uint64{1, 3}, []uint64{1, 3}, 3},
		{[]metapb.PeerRole{voter, voter, voter, learner}, []uint64{1, 4}, nil, 0},
		{[]metapb.PeerRole{voter, voter, demoting, incoming}, []uint64{1, 3}, []uint64{1, 3}, 3},
		{[]metapb.PeerRole{voter, voter, demoting, incoming}, []uint64{2, 4}, []uint64{2, 4}, 3},
		{[]metapb.PeerRole{voter, voter, demoting, incoming}, []uint64{3, 4}, nil, 0},
	} {
		r := &Region{Meta: &metapb.Region{}}
		for i, role := range c.roles {
			r.Meta.Peers = append(r.Meta.Peers, &metapb.Peer{Id: uint64(i + 10), StoreId: uint64(i + 1), Role: role})
		}
		lost, voters := r.LostQuorum(func(store uint64) bool { return !slices.Contains(c.dead, store) })
		require.Equal(t, c.voters, voters, "%v", c)
		require.Equal(t, c.lost, lost, "%v", c)
	}
}

// A store's uptime is measured with the monotonic clock: the wall clock may have been set since its process
// started.
func TestUptimeWithASteppedClock(t *testing.T) {
	wall := time.Unix(1_700_000_000, 0)
	p := New()
	p.PutStore(&metapb.Store{Id: 1}, t0)
	up := func(after time.Duration, wall time.Time, started time.Time) time.Duration {
		require.True(t, p.HearStore(1, StoreStats{StartTime: uint32(started.Unix())}, t0.Add(after), wall))
		return p.Store(1).Heard.Sub(p.Store(1).Started)
	}
	require.Equal(t, time.Hour, up(0, wall.Add(time.Hour), wall))
	require.Equal(t, 2*time.Hour, up(time.Hour, wall.Add(-8*time.Hour), wall), "the clock was set back")
	require.Zero(t, up(2*time.Hour, wall, wall.Add(time.Hour)), "a start by a clock that is ahead")
	require.Equal(t, time.Minute, up(2*time.Hour+time.Minute, wall.Add(time.Minute), wall.Add(time.Hour)))
}
