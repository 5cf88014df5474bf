package dashboard_test

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// page is the number of regions that the fake returns at a time.
const page = 64

var (
	now  = time.Unix(5000, 0)
	wall = time.UnixMilli(1_700_000_000_000)
)

// fake is a cluster that does not change.
type fake struct {
	overview dashboard.Overview
	health   api.Health
	regions  []*cluster.Region // by key
	events   []machine.Event
	scans    atomic.Int64
	tables   dashboard.Tables
	history  history.History
}

func (f *fake) Overview(ended int) dashboard.Overview {
	o := f.overview
	o.Ended = o.Ended[:min(ended, len(o.Ended))]
	return o
}

func (f *fake) Health() api.Health { return f.health }

func (f *fake) Now() machine.Now { return machine.Now{Now: f.overview.Now, Wall: f.overview.Wall} }

func (f *fake) Tables() dashboard.Tables { return f.tables }

func (f *fake) History() *history.History { return &f.history }

func (f *fake) Regions(start, end []byte) []*cluster.Region {
	f.scans.Add(1)
	i, _ := slices.BinarySearchFunc(f.regions, start, func(r *cluster.Region, key []byte) int {
		if len(r.Meta.EndKey) == 0 || bytes.Compare(r.Meta.EndKey, key) > 0 {
			return 1
		}
		return -1
	})
	var list []*cluster.Region
	for _, r := range f.regions[i:min(i+page, len(f.regions))] {
		if len(end) == 0 || bytes.Compare(r.Meta.StartKey, end) < 0 {
			list = append(list, r)
		}
	}
	return list
}

func (f *fake) Region(id uint64) (dashboard.Region, bool) {
	i := slices.IndexFunc(f.regions, func(r *cluster.Region) bool { return r.ID() == id })
	if i < 0 {
		return dashboard.Region{}, false
	}
	r := dashboard.Region{Region: f.regions[i], Now: now, Wall: wall}
	if id == 3 {
		r.Operator = &f.overview.Running[0]
		r.Reason = &schedule.Reason{
			Who: "rule-checker", Text: "no store may take a replica", Since: now.Add(-time.Minute),
			At: now,
		}
	}
	return r, true
}

func (f *fake) Events(limit int) (time.Time, []machine.Event) {
	return wall.Add(-time.Hour), f.events[:min(cmp.Or(limit, len(f.events)), len(f.events))]
}

// feedsOfFake returns the change feeds of a store: a lock holds back that of the third one.
func feedsOfFake(store uint64) []registration.Feed {
	f := registration.Feed{Client: "10.0.0.9:5000", Regions: 20, BehindMS: 700, RegionID: 1}
	if store == 3 {
		f.BehindMS, f.RegionID, f.QueuedBytes = 61_000, 7, 3<<20
		f.HeldBy = &registration.FeedLock{Key: hex.EncodeToString([]byte("order/17")), AgeMS: 62_000}
	}
	return []registration.Feed{f}
}

// newFake returns a cluster of four stores, one of which is down, and n regions. Their ids begin at 1, and
// their start keys are k and their number.
func newFake(n int) *fake {
	f := &fake{overview: dashboard.Overview{
		Now: now, Wall: wall, ClusterID: 7_000_000_000_000_000_001, Leader: "scheduler-2", Version: "8.5.0", Regions: n,
		Heard:   n,
		Members: []dashboard.Member{{Name: "scheduler-1"}, {Name: "scheduler-2"}},
	}}
	f.health = api.Health{
		Level: api.Risk, Headline: "3000 regions available; 1 of 4 stores does not report", Next: "shoal ctl store",
	}
	pic := cluster.New()
	for id := uint64(1); id <= 4; id++ {
		zone := []*metapb.StoreLabel{{Key: "zone", Value: fmt.Sprint("z", id)}}
		pic.PutStore(&metapb.Store{Id: id, Address: fmt.Sprintf("10.0.0.%d:20160", id), Labels: zone}, now.Add(-time.Hour))
		heard := now.Add(-4 * time.Second)
		if id == 4 {
			heard = now.Add(-time.Hour)
		}
		pic.HearStore(id, cluster.StoreStats{
			Capacity: 100 << 30, Available: 60 << 30, UsedSize: 30 << 30, Read: cluster.Rate{Bytes: 3 << 20, Keys: 700},
			SlowScore: 90 * (id / 3),
		}, heard, wall)
		pic.DescribeStore(id, registration.Store{Feeds: feedsOfFake(id)})
		f.overview.Stores = append(f.overview.Stores,
			dashboard.Store{Store: pic.Store(id), Form: formOf(pic.Store(id), n)})
	}
	for i := range n {
		m := &metapb.Region{Id: uint64(i + 1), RegionEpoch: &metapb.RegionEpoch{Version: 5, ConfVer: 2}}
		if i > 0 {
			m.StartKey = fmt.Appendf(nil, "k%07d", i)
		}
		if i+1 < n {
			m.EndKey = fmt.Appendf(nil, "k%07d", i+1)
		}
		for s := uint64(1); s <= 3; s++ {
			m.Peers = append(m.Peers, &metapb.Peer{Id: 100*m.Id + s, StoreId: s})
		}
		r := &cluster.Region{Meta: m, Leader: m.Peers[i%3], Term: 6, Load: cluster.Load{Size: 90 << 20, Keys: 1000}}
		r.Load.BytesRead, r.Load.BytesWritten, r.Load.Seconds = uint64(i%50)<<10, uint64(i%7)<<10, 1
		f.regions = append(f.regions, r)
	}
	f.regions[2].Pending = f.regions[2].Meta.Peers[:1]
	f.regions[3].Leader = nil
	f.overview.Running = []operator.Record{{
		Region: 3, Desc: "balance-region", Brief: "mv peer: store [1] to [2]", Kind: operator.Region,
		Steps: []string{"add learner", "promote"}, Current: 1,
		Started: now.Add(-3 * time.Second), At: now, From: 1, To: 2,
	}}
	for i := range 60 {
		f.overview.Ended = append(f.overview.Ended, operator.Record{
			Region: uint64(i + 1), Desc: "balance-leader", Brief: "transfer leader", Status: operator.Status(1 + i%4),
			Why: "<b>because</b>", Steps: []string{"transfer"},
			Started: now.Add(-time.Minute), Finished: now.Add(-50 * time.Second),
		})
	}
	f.events = []machine.Event{
		{ID: 3, Kind: machine.RegionsSplit, Count: 12, First: wall, Last: wall, Region: 44, Text: "split off"},
		{ID: 2, Kind: machine.StoreDown, Count: 1, First: wall, Last: wall, Store: 4, Text: "is down"},
		{
			ID: 1, Kind: machine.TermBegan, Count: 1, First: wall, Last: wall, Text: "leads the schedulers",
			Detail: "scheduler-2",
		},
	}
	return f
}

// idle ends the traffic of all regions.
func (f *fake) idle() *fake {
	for _, r := range f.regions {
		r.Load.BytesRead, r.Load.BytesWritten = 0, 0
	}
	return f
}

// divide makes the cluster hold a kind of data, and sets the boundaries of its first regions.
func (f *fake) divide(data registration.Data, boundaries ...string) *fake {
	f.overview.Data = data
	for i, key := range boundaries {
		f.regions[i].Meta.EndKey, f.regions[i+1].Meta.StartKey = []byte(key), []byte(key)
	}
	return f
}

func encoded(key string) string { return string(memcomparable.Encode(nil, []byte(key))) }

func formOf(s *cluster.Store, regions int) api.Store {
	var form api.Store
	form.Store = api.StoreMeta{Store: *s.Meta, StateName: s.State(now).String()}
	form.Status.RegionCount, form.Status.LeaderCount, form.Status.PendingCount = regions, regions/3, 2
	return form
}

// serve serves the page with this source.
func serve(t *testing.T, source func() dashboard.Source) *httptest.Server {
	s := httptest.NewServer(dashboard.New(source))
	t.Cleanup(s.Close)
	return s
}
