package dashboard

import (
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// The page's JSON data. Times are in milliseconds of unix time, sizes in bytes, traffic per second, keys in
// hexadecimal digits. Cluster ids are strings, because they do not fit into a JavaScript number.

type overviewJSON struct {
	At        int64             `json:"at"`
	Health    healthJSON        `json:"health"`
	ClusterID string            `json:"cluster_id"`
	Leader    string            `json:"leader"`
	Members   []Member          `json:"members"`
	Version   string            `json:"version"`
	Data      registration.Data `json:"data"`
	Regions   int               `json:"regions"`
	Heard     int               `json:"heard"`
	Halted    bool              `json:"halted"`
	Stores    []storeJSON       `json:"stores"`
	Leases    int               `json:"leases,omitempty"`
	Feeds     []feedJSON        `json:"feeds"`
	Running   []api.Operator    `json:"running"`
	Ended     []api.Operator    `json:"ended"`
	// Room is the space that the stores which are up have left together.
	Room    uint64   `json:"room"`
	Printed *printer `json:"printed"`
}

// healthJSON is the part of api.Health that the page shows.
type healthJSON struct {
	Level       api.Level `json:"level"`
	Headline    string    `json:"headline"`
	Next        string    `json:"next,omitempty"`
	Unavailable int       `json:"unavailable"`
	// Backups is empty if no backup is known.
	Backups  []api.Backup  `json:"backups,omitzero"`
	Findings []api.Finding `json:"findings,omitempty"`
}

// storeJSON has the store and status of the HTTP API, and the numbers that the page shows beside them.
type storeJSON struct {
	api.Store
	// Silent is the time since the store's last heartbeat in milliseconds; -1 if there was none.
	Silent int64 `json:"silent"`
	spaceJSON
	Read  cluster.Rate `json:"read"`
	Write cluster.Rate `json:"write"`
	// CPU is in processors.
	CPU *float64 `json:"cpu,omitempty"`
	// Trouble lists the reasons that the store reports for being busy.
	Trouble []string `json:"trouble,omitempty"`
}

type spaceJSON struct {
	Capacity  uint64 `json:"capacity"`
	Available uint64 `json:"available"`
	Used      uint64 `json:"used"`
}

type eventsJSON struct {
	// Term distinguishes the events of two leaders, which may have the same ids.
	Term    int64       `json:"term"`
	Events  []eventJSON `json:"events"`
	Printed *printer    `json:"printed"`
}

type eventJSON struct {
	ID     uint64            `json:"id"`
	Kind   machine.EventKind `json:"kind"`
	Count  int               `json:"count"`
	First  int64             `json:"first"`
	Last   int64             `json:"last"`
	Store  uint64            `json:"store,omitempty"`
	Region uint64            `json:"region,omitempty"`
	Text   string            `json:"text"`
	Detail string            `json:"detail,omitempty"`
}

// regionJSON has the region of the HTTP API, and what the page shows beside it.
type regionJSON struct {
	Region api.Region `json:"region"`
	Term   uint64     `json:"term"` // the leader's
	loadJSON
	Operator *api.Operator `json:"operator,omitempty"`
	Reason   string        `json:"reason,omitempty"`
	Since    int64         `json:"since,omitempty"` // time since which the reason applies
	Printed  *printer      `json:"printed"`
}

type loadJSON struct {
	Size  uint64   `json:"size"`
	Keys  uint64   `json:"keys"`
	Read  flowJSON `json:"read"`
	Write flowJSON `json:"write"`
}

type flowJSON struct {
	Bytes uint64 `json:"bytes"`
}

func (l *loadJSON) flow() uint64 { return l.Read.Bytes + l.Write.Bytes }

// millis returns the wall time of a time of the monotonic clock in milliseconds. Zero stays zero.
func millis(at machine.Now, instant time.Time) int64 { return max(0, at.WallTime(instant).UnixMilli()) }

func overviewOf(s Source) overviewJSON {
	health, o := s.Health(), s.Overview(shownHistory)
	p, resources := newPrinter(o), s.History().Resources(o.Wall)
	at := machine.Now{Now: o.Now, Wall: o.Wall}
	shown := overviewJSON{
		Health: healthJSON{health.Level, health.Headline, health.Next, health.Unavailable, health.Backups, health.Findings},
		At:     o.Wall.UnixMilli(), ClusterID: decimal(o.ClusterID), Leader: o.Leader, Members: o.Members,
		Version: o.Version, Data: o.Data, Leases: health.Leases.Count,
		Regions: o.Regions, Heard: o.Heard, Halted: o.Halted, Room: roomOf(&o, resources), Printed: p,
		Stores: []storeJSON{}, Feeds: feedsOf(&o),
		Running: operatorsOf(at, p, o.Running...), Ended: operatorsOf(at, p, o.Ended...),
	}
	for _, store := range o.Stores {
		shown.Stores = append(shown.Stores, storeOf(store, resources[store.ID()].CPU, o.Now))
	}
	for _, f := range shown.Feeds {
		if f.HeldBy != nil {
			p.addKey(fromHex(f.HeldBy.Key))
		}
	}
	return shown
}

// roomOf counts the free space of a disk once, however many stores share it.
func roomOf(o *Overview, resources map[uint64]history.Resources) (room uint64) {
	counted := make(map[uint64]bool)
	for _, s := range o.Stores {
		if disk := resources[s.ID()].Disk; s.State(o.Now) == cluster.Up && !counted[disk] {
			room, counted[disk] = room+s.Stats.Available, disk != 0
		}
	}
	return room
}

func storeOf(s Store, cpu *float64, now time.Time) storeJSON {
	shown := storeJSON{
		Store: s.Form, Silent: -1, CPU: cpu,
		spaceJSON: spaceJSON{s.Stats.Capacity, s.Stats.Available, s.Stats.UsedSize},
	}
	if s.Heard.IsZero() {
		return shown
	}
	shown.Silent = now.Sub(s.Heard).Milliseconds()
	if state := s.State(now); state == cluster.Up || state == cluster.Offline {
		shown.Read, shown.Write, shown.Trouble = s.Stats.Read, s.Stats.Write, trouble(s.Stats)
	}
	return shown
}

// slowScore is the lowest score at which a store is shown as slow.
const slowScore = 80

func trouble(s cluster.StoreStats) []string {
	var list []string
	if s.IsBusy {
		list = append(list, "busy")
	}
	if s.SlowScore >= slowScore {
		list = append(list, "slow")
	}
	for _, of := range []struct {
		n    uint32
		word string
	}{
		{s.SendingSnapshots, "sends snapshots"},
		{s.ReceivingSnapshots, "receives snapshots"},
		{s.ApplyingSnapshots, "applies snapshots"},
	} {
		if of.n > 0 {
			list = append(list, of.word)
		}
	}
	return list
}

func operatorsOf(at machine.Now, p *printer, records ...operator.Record) []api.Operator {
	list := make([]api.Operator, len(records))
	for i, rec := range records {
		list[i] = view.Operator(rec, at)
		p.addSentences(rec.Brief, rec.Why)
		p.addSentences(rec.Steps...)
	}
	return list
}

func eventsOf(s Source, limit int) eventsJSON {
	began, list := s.Events(limit)
	views, p := make([]eventJSON, len(list)), newPrinter(s.Overview(1))
	for i, e := range list {
		p.addSentences(e.Text, e.Detail)
		views[i] = eventJSON{
			ID: e.ID, Kind: e.Kind, Count: e.Count, First: e.First.UnixMilli(), Last: e.Last.UnixMilli(),
			Store: e.Store, Region: e.Region, Text: e.Text, Detail: e.Detail,
		}
	}
	return eventsJSON{began.UnixMilli(), views, p}
}

func regionOf(s Source, r Region) regionJSON {
	at, o := machine.Now{Now: r.Now, Wall: r.Wall}, s.Overview(1)
	p := newPrinter(o)
	p.addBoundary(r.Meta.StartKey)
	p.addBoundary(r.Meta.EndKey)
	shown := regionJSON{Region: view.Region(r.Region), Term: r.Term, loadJSON: presentOf(s, o).load(r.Region), Printed: p}
	if r.Operator != nil {
		shown.Operator = &operatorsOf(at, p, *r.Operator)[0]
	}
	if r.Reason != nil {
		shown.Reason, shown.Since = r.Reason.Who+": "+r.Reason.Text, millis(at, r.Reason.Since)
		p.addSentences(r.Reason.Text)
	}
	return shown
}
