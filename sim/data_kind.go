package sim

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/datakind"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
	schedulermachine "github.com/shoal-kv/shoal/scheduler/machine"
)

// dataKind drives a store's datakind.Machine, like kv/node/data.go, in the runs whose clusters change their
// kind of data (data_kind_client.go).
type dataKind struct {
	*datakind.Machine
	s *store
	// registered is set after the first answer of the schedulers. A real store serves nothing before.
	registered bool
}

// inspectBy is how long a survey waits for the reports of the regions' workers.
const inspectBy = 200 * time.Millisecond

var errUnregistered = &region.ServerIsBusyError{Reason: "the store has not registered, or claims a kind of data"}

func newDataKind(s *store) *dataKind {
	var held registration.Data
	dir, err := s.disk.Directory()
	if err == nil {
		held, err = dir.Data()
	}
	s.c.must(err)
	return &dataKind{Machine: datakind.New(held), s: s}
}

func (k *dataKind) hear(c registration.Cluster) {
	e := k.Hear(&c)
	k.Start()
	k.registered = true
	k.record(e)
}

func (k *dataKind) record(e datakind.Effects) {
	if !e.Record {
		return
	}
	dir, err := k.s.disk.Directory()
	if err == nil {
		err = dir.SetData(k.Held())
	}
	k.s.ended(err)
}

// serves is commands.Gate.Data. A write does not wait for its claim here: the client repeats it.
func (k *dataKind) serves(kind registration.Data, write bool) (registration.Data, error) {
	if !k.registered {
		return "", errUnregistered
	}
	held, claim, err := k.Serves(kind, write)
	if claim {
		k.claim()
		return "", errUnregistered
	}
	var self registration.Store
	k.Describe(&self)
	if err == nil && self.Emptied != 0 && self.Emptied == k.s.cluster.Emptying {
		k.s.c.violate("store %d serves %s data after it has reported that it is empty (T15)", k.s.id, kind)
	}
	return held, err
}

func (k *dataKind) claim() {
	s := k.s
	meta, self := s.meta(), s.self()
	s.c.sched.client(s.p).call(attemptBy, func(t *schedulerTerm, answer func(any)) {
		t.change(func(at schedulermachine.Now) (*schedulermachine.Save, error) { return t.m.PutStore(meta, self, at) },
			func(err error) { reply(t.cluster(), err, answer) })
	}, func(res any) {
		if c, ok := res.(registration.Cluster); ok {
			s.hears(c)
		}
	})
}

// check performs the store's next step in a change. The workers answer in later events, so it requests their
// reports before the survey.
func (k *dataKind) check() {
	k.judge()
	c, s := k.Check(), k.s
	if c == nil {
		return
	}
	reports := make(map[uint64]*machine.PeerReport)
	for _, v := range s.sortedViews() {
		s.st.Inspect(v.Region.Id, func(r *machine.PeerReport) { reports[v.Region.Id] = r })
	}
	s.pump()
	s.p.After(inspectBy, func() {
		e := k.Checked(c, datakind.Survey(c, datakind.Store{
			Views: s.st.Views, Inspect: func(id uint64) *machine.PeerReport { return reports[id] }, Data: s.opened.Data,
		}))
		k.record(e)
		if e.Drain { // front.write checks and submits in one event
			k.Drained(c)
		}
	})
}

// judge checks T15: the regions that a store leads have only keys of the kind that it serves. Other replicas
// may have older data, for instance while they apply their logs again after a crash.
func (k *dataKind) judge() {
	s, held := k.s, k.Held()
	if _, _, err := k.Serves(held, false); held == "" || err != nil || s.cluster.Data != held || !k.registered {
		return
	}
	snap := s.opened.Data.NewSnapshot()
	defer func() { s.c.must(snap.Close()) }()
	for _, v := range s.sortedViews() {
		for _, w := range kindWrites {
			// The cluster may have keyspaces before this store hears it.
			if !v.Ready || !region.Contains(v.Region, w.stored) || w.fits(held) ||
				k.Rejects() && w.kind == registration.KeyspaceData {
				continue
			}
			_, key, err := datakind.FirstKey(snap, engine.Range{Start: w.stored, End: append(bytes.Clone(w.stored), 0)})
			s.c.must(err)
			if key != nil {
				s.c.violate("store %d serves %s data, and region %d has the key %q of %s data (T15)", s.id, held,
					v.Region.Id, w.key, w.kind)
			}
		}
	}
}

// sortedViews returns the views of the store's replicas, ordered by region.
func (s *store) sortedViews() (views []*machine.RegionView) {
	s.st.Views(func(_ uint64, v *machine.RegionView) bool {
		views = append(views, v)
		return true
	})
	slices.SortFunc(views, func(a, b *machine.RegionView) int { return cmp.Compare(a.Region.Id, b.Region.Id) })
	return views
}
