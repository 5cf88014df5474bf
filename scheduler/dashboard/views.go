package dashboard

import (
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// The page's JSON data. Times are in milliseconds of unix time, sizes in bytes, traffic per second, keys in
// hexadecimal digits. Cluster ids are strings, because they do not fit into a JavaScript number.

type overviewJSON struct {
	At        int64      `json:"at"`
	Health    healthJSON `json:"health"`
	ClusterID string     `json:"cluster_id"`
	Leader    string     `json:"leader"`
	Members   []Member   `json:"members"`
	Version   string     `json:"version"`
	// Data determines how the page shows keys: those of transactions are encoded at regions' boundaries.
	Data    registration.Data `json:"data"`
	Regions int               `json:"regions"`
	Heard   int               `json:"heard"`
	Halted  bool              `json:"halted"`
	Stores  []storeJSON       `json:"stores"`
	Leases  int               `json:"leases,omitempty"`
	Feeds   []feedJSON        `json:"feeds"`
	Running []api.Operator    `json:"running"`
	Ended   []api.Operator    `json:"ended"`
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
	Term   int64       `json:"term"`
	Events []eventJSON `json:"events"`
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
}

type loadJSON struct {
	Size  uint64       `json:"size"`
	Keys  uint64       `json:"keys"`
	Read  cluster.Rate `json:"read"`
	Write cluster.Rate `json:"write"`
}

// millis returns the wall time of a time of the monotonic clock in milliseconds. Zero stays zero.
func millis(at machine.Now, instant time.Time) int64 { return max(0, at.WallTime(instant).UnixMilli()) }

func overviewOf(health api.Health, o Overview) overviewJSON {
	at := machine.Now{Now: o.Now, Wall: o.Wall}
	shown := overviewJSON{
		Health: healthJSON{health.Level, health.Headline, health.Next, health.Unavailable, health.Backups, health.Findings},
		At:     o.Wall.UnixMilli(), ClusterID: decimal(o.ClusterID), Leader: o.Leader, Members: o.Members,
		Version: o.Version, Data: o.Data, Leases: health.Leases.Count,
		Regions: o.Regions, Heard: o.Heard, Halted: o.Halted,
		Stores: []storeJSON{}, Feeds: feedsOf(&o), Running: operatorsOf(at, o.Running), Ended: operatorsOf(at, o.Ended),
	}
	for _, s := range o.Stores {
		shown.Stores = append(shown.Stores, storeOf(s, o.Now))
	}
	return shown
}

func storeOf(s Store, now time.Time) storeJSON {
	shown := storeJSON{
		Store: s.Form, Silent: -1,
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

func operatorsOf(at machine.Now, records []operator.Record) []api.Operator {
	list := make([]api.Operator, len(records))
	for i, rec := range records {
		list[i] = view.Operator(rec, at)
	}
	return list
}

func eventsOf(began time.Time, list []machine.Event) eventsJSON {
	views := make([]eventJSON, len(list))
	for i, e := range list {
		views[i] = eventJSON{
			ID: e.ID, Kind: e.Kind, Count: e.Count, First: e.First.UnixMilli(), Last: e.Last.UnixMilli(),
			Store: e.Store, Region: e.Region, Text: e.Text, Detail: e.Detail,
		}
	}
	return eventsJSON{began.UnixMilli(), views}
}

func regionOf(r Region) regionJSON {
	at := machine.Now{Now: r.Now, Wall: r.Wall}
	shown := regionJSON{
		Region: view.Region(r.Region), Term: r.Term, loadJSON: loadOf(r.Region),
	}
	if r.Operator != nil {
		op := view.Operator(*r.Operator, at)
		shown.Operator = &op
	}
	if r.Reason != nil {
		shown.Reason, shown.Since = r.Reason.Who+": "+r.Reason.Text, millis(at, r.Reason.Since)
	}
	return shown
}

func loadOf(r *cluster.Region) loadJSON {
	return loadJSON{r.Load.Size, r.Load.Keys, r.Flow.Read, r.Flow.Write}
}
