package server

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// regionPage is the number of regions that the dashboard reads at a time.
const regionPage = 4096

// board gives the dashboard access to a term.
type board struct {
	*term
	node    *meta.Member
	history *history.History
}

// view returns nil unless this member leads.
func (s *Server) view() dashboard.Source {
	t, node := s.term.Load(), s.node.Load()
	if t == nil || node == nil {
		return nil
	}
	return board{t, node, &s.history.History}
}

// Overview implements dashboard.Source.
func (b board) Overview(ended int) dashboard.Overview {
	at := b.now()
	o := dashboard.Overview{
		Now: at.Now, Wall: at.Wall, ClusterID: b.clusterID, Leader: b.node.Self().Name,
	}
	for _, m := range b.node.Members() {
		o.Members = append(o.Members, dashboard.Member{Name: m.Name, URLs: m.ClientURLs})
	}
	b.sequencer.mu.RLock()
	defer b.sequencer.mu.RUnlock()
	cl, sched := b.machine.Cluster, b.machine.Schedule
	o.Data = b.machine.ClusterLevel().Data
	o.Version, o.Regions, o.Heard = cl.Version(), cl.RegionCount(), cl.Heard()
	o.KeyspaceNames = make(map[uint32]string)
	for _, k := range b.machine.Keyspaces() {
		o.KeyspaceNames[k.ID] = k.Name
	}
	o.Halted = sched.Config().HaltScheduling
	o.Running, o.Ended = sched.Operators().Running(), sched.Operators().History(ended)
	all := func(*cluster.Store, cluster.State) bool { return true }
	for _, form := range view.Stores(b.machine, at.Now, all) {
		o.Stores = append(o.Stores, dashboard.Store{Store: cl.Store(form.Store.Id), Form: form})
	}
	return o
}

// Regions implements dashboard.Source.
func (b board) Regions(start, end []byte) []*cluster.Region {
	return read(b.term, func(p *cluster.Cluster) []*cluster.Region { return p.Scan(start, end, regionPage) })
}

// Region implements dashboard.Source.
func (b board) Region(id uint64) (dashboard.Region, bool) {
	at := b.now()
	op, hasOp := b.operator(id)
	b.sequencer.mu.RLock()
	defer b.sequencer.mu.RUnlock()
	r := dashboard.Region{Region: b.machine.Cluster.Region(id), Now: at.Now, Wall: at.Wall}
	if r.Region == nil {
		return r, false
	}
	if hasOp {
		r.Operator = &op
	}
	if reason, ok := b.machine.Schedule.Reason(id); ok {
		r.Reason = &reason
	}
	return r, true
}

// Events implements dashboard.Source.
func (b board) Events(limit int) (time.Time, []machine.Event) {
	b.sequencer.mu.RLock()
	defer b.sequencer.mu.RUnlock()
	return b.machine.Began(), b.machine.Events(limit)
}

// History implements dashboard.Source.
func (b board) History() *history.History { return b.history }

// Tables implements dashboard.Source.
func (b board) Tables() (t dashboard.Tables) {
	v := view.View{Leader: b.term}
	t.Keyspaces = v.Keyspaces(nil)
	b.health.mu.Lock()
	defer b.health.mu.Unlock()
	t.Schedulers = b.health.members
	return t
}
