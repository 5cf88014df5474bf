package operator

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Kind is the category of an operator for limits.
type Kind uint8

// The kinds of operators.
const (
	Admin Kind = iota
	Leader
	Region
	Replica
	HotRegion
	MergeRegions
	SplitRegions
	Scatter
	kinds
)

// String returns the kind's name as in PD's tools.
func (k Kind) String() string {
	return api.OperatorKinds[k]
}

// Priority determines which operator may replace another.
type Priority uint8

// The priorities: repairs come before balancing, and an administrator's requests before both.
const (
	Low Priority = iota
	Medium
	High
	Urgent
)

// String returns the priority's name.
func (p Priority) String() string { return [...]string{"low", "medium", "high", "urgent"}[p] }

// Status is the state of an operator.
type Status uint8

// The states of an operator. All except the first are final.
const (
	Started Status = iota
	Success
	Canceled
	Timeout
	Replaced
)

// String returns the state's name.
func (s Status) String() string {
	return [...]string{"STARTED", "SUCCESS", "CANCEL", "TIMEOUT", "REPLACE"}[s]
}

// Operator changes one region in steps.
type Operator struct {
	// Desc is the operator's source, for instance "balance-region"; Brief describes the change.
	Desc, Brief string
	Kind        Kind
	Priority    Priority
	Region      uint64
	Steps       []Step

	epoch *metapb.RegionEpoch
	// shapes are the region's members before the first step, and after each step.
	shapes []members
	// reportedMembers and confVer are the members and their version in the latest report.
	reportedMembers members
	confVer         uint64
	// pair is the other half of a merge.
	pair *Operator
	run  run
}

// run is the progress of an operator.
type run struct {
	started, stepStarted, finished, lastOrderAt time.Time
	// at is the index of the current step.
	at     int
	status Status
	why    string
	// took has the durations of the finished steps.
	took []time.Duration
}

// New creates an operator for a region in its current state.
func New(desc, brief string, kind Kind, priority Priority, r *cluster.Region, steps ...Step) *Operator {
	o := &Operator{
		Desc: desc, Brief: brief, Kind: kind, Priority: priority, Region: r.ID(), Steps: steps,
		epoch: r.Meta.RegionEpoch, reportedMembers: membersOf(r), confVer: r.Meta.RegionEpoch.GetConfVer(),
	}
	o.shapes = append(o.shapes, o.reportedMembers)
	for _, s := range steps {
		o.shapes = append(o.shapes, s.after(o.shapes[len(o.shapes)-1]))
	}
	return o
}

// Pair connects the two operators of a merge: if one fails, the other ends too.
func Pair(a, b *Operator) { a.pair, b.pair = b, a }

// String describes the operator and its steps.
func (o *Operator) String() string {
	var steps []string
	for i, s := range o.Steps {
		steps = append(steps, fmt.Sprintf("%d:{%s}", i, s))
	}
	return fmt.Sprintf("%s {%s} (kind:%s, region:%d(%d, %d), currentStep:%d, steps:[%s])",
		o.Desc, o.Brief, o.Kind, o.Region, o.epoch.GetVersion(), o.epoch.GetConfVer(), o.run.at, strings.Join(steps, ", "))
}

// judge advances to the first step that is not done. It ends the operator after the last step, or if the
// region is in a state that no step produces (P5).
func (o *Operator) judge(r *cluster.Region, now time.Time) {
	for o.run.at < len(o.Steps) && o.Steps[o.run.at].Done(r) {
		o.run.took = append(o.run.took, now.Sub(o.run.stepStarted))
		o.run.at++
		o.run.stepStarted, o.run.lastOrderAt = now, time.Time{}
	}
	if o.run.at == len(o.Steps) {
		o.end(Success, "", now)
		return
	}
	is, confVer := membersOf(r), r.Meta.RegionEpoch.GetConfVer()
	merge, merges := o.Steps[o.run.at].(Merge)
	switch {
	case !slices.Equal(is, o.shapes[o.run.at]) && !slices.Equal(is, o.shapes[o.run.at+1]):
		o.end(Canceled, "the region's peers were changed by somebody else", now)
	case slices.Equal(o.reportedMembers, o.shapes[o.run.at+1]) && !slices.Equal(is, o.reportedMembers):
		// A peer that was added and removed again left a tombstone on its store: its id cannot be used again (S7).
		o.end(Canceled, "what the step had done was undone by somebody else", now)
	case merges && !merge.Passive && r.Meta.RegionEpoch.GetVersion() > o.epoch.GetVersion()+1:
		o.end(Canceled, "the merge was taken back", now)
	case merges && !merge.Passive && o.pair != nil && o.pair.ended():
		// A merged region no longer reports.
		o.end(Canceled, "the target has changed without taking the region in", now)
	case confVer != o.confVer && slices.Equal(is, o.reportedMembers) && !merges:
		o.end(Canceled, "the region's peers were changed, and changed back", now)
	}
	o.reportedMembers, o.confVer = is, confVer
}

func (o *Operator) end(s Status, why string, now time.Time) {
	if o.run.finished.IsZero() {
		o.run.status, o.run.why, o.run.finished = s, why, now
	}
}

func (o *Operator) ended() bool { return !o.run.finished.IsZero() }

// order returns the current order for the region's leader, or nil.
func (o *Operator) order(r *cluster.Region, now time.Time) *Order {
	if o.ended() || r.Leader == nil {
		return nil
	}
	order := o.Steps[o.run.at].Order(r)
	if order == nil {
		return nil
	}
	c := &Order{
		Region: o.Region, Epoch: r.Meta.RegionEpoch, Leader: r.Leader, Change: order, First: o.run.lastOrderAt.IsZero(),
		For: o.Desc + " {" + o.Brief + "}: " + o.Steps[o.run.at].String(),
	}
	o.run.lastOrderAt = now
	return c
}

// Record is an operator for display. Its times are from the monotonic clock.
type Record struct {
	Region                uint64
	Desc, Brief           string
	Kind                  Kind
	Priority              Priority
	Version, ConfVer      uint64
	Steps                 []string
	Current               int
	Status                Status
	Why                   string
	Started, At, Finished time.Time
	// Took has the durations of the finished steps.
	Took []time.Duration
	// From and To are the stores between which a peer moves or, if none moves, the leadership; 0 for none.
	From, To uint64
}

func (o *Operator) record() Record {
	rec := Record{
		Region: o.Region, Desc: o.Desc, Brief: o.Brief, Kind: o.Kind, Priority: o.Priority,
		Version: o.epoch.GetVersion(), ConfVer: o.epoch.GetConfVer(), Current: o.run.at, Status: o.run.status, Why: o.run.why,
		Started: o.run.started, At: o.run.stepStarted, Finished: o.run.finished, Took: slices.Clone(o.run.took),
	}
	rec.From, rec.To = o.way()
	for _, s := range o.Steps {
		rec.Steps = append(rec.Steps, s.String())
	}
	return rec
}

func (o *Operator) way() (from, to uint64) {
	var lead TransferLeader
	for _, s := range o.Steps {
		switch s := s.(type) {
		case AddLearner:
			to = s.Peer.StoreId
		case AddPeer:
			to = s.Peer.StoreId
		case RemovePeer:
			from = s.Peer.StoreId
		case TransferLeader:
			lead = s
		}
	}
	if from == 0 && to == 0 {
		return lead.From, lead.To
	}
	return from, to
}
