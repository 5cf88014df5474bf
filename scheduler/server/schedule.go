package server

import (
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// schedule runs the balancers and sends their orders to the stores, until the leadership is lost.
func (t *term) schedule(lost <-chan struct{}) {
	tick := time.NewTicker(machine.TickEvery)
	defer tick.Stop()
	seen := uint64(0)
	for n := 1; ; n++ {
		select {
		case <-lost:
			return
		case <-tick.C:
		}
		var commands []*operator.Order
		var ended []endedOperator
		_, _ = t.sequencer.propose(func(at machine.Now) (*machine.Save, error) { // it cannot fail
			commands = t.machine.Tick(at)
			ended, seen = endedSince(t.machine, seen)
			return nil, nil
		})
		t.push(commands)
		for _, op := range ended {
			t.metrics.OperatorEnded(op.Record, op.region)
			t.logEnded(op.Record)
		}
		if n%machine.UpkeepEvery == 0 {
			for _, upkeep := range []proposal{
				t.machine.FinishRemovals, t.machine.FinishForgetting, t.machine.FinishReserving, t.machine.JudgeKeyspaces,
				t.machine.TendLeases,
			} {
				if err := t.sequencer.change(upkeep); err != nil {
					return // every failed write ends the term
				}
			}
			if err := t.deleteKeyspaces(); err != nil {
				return
			}
		}
	}
}

// deletionSteps limits the steps of deletions in one upkeep, because the balancers wait meanwhile.
const deletionSteps = 64

// deleteKeyspaces performs the steps that the deletions of keyspaces are ready for. With one step in each
// upkeep, tests that each delete a keyspace would get ahead, and reach the limit of keyspaces.
func (t *term) deleteKeyspaces() (err error) {
	for step, more := 0, true; step < deletionSteps && more && err == nil; step++ {
		err = t.sequencer.change(func(at machine.Now) (*machine.Save, error) {
			save, err := t.machine.FinishDeleting(at)
			more = save != nil
			return save, err
		})
	}
	return err
}

// logEnded logs an operator that has failed, repaired a region, or followed an administrator. Balancing never
// ends in a busy cluster, and would bury these lines, so it appears only at the level debug.
func (t *term) logEnded(op operator.Record) {
	level := zap.DebugLevel
	if op.Status == operator.Timeout || op.Status == operator.Canceled || op.Kind == operator.Replica ||
		op.Kind == operator.Admin {
		level = zap.InfoLevel
	}
	t.log.Log(level, "an operator has ended", zap.Uint64("region", op.Region), zap.String("operator", op.Desc),
		zap.String("change", op.Brief), zap.Stringer("status", op.Status), zap.String("reason", op.Why))
}

// endedOperator is an ended operator with its region.
type endedOperator struct {
	operator.Record
	region *cluster.Region
}

// endedSince returns the operators that ended after the first n, as far as they are in memory, and the
// current total. The caller holds the term's lock.
func endedSince(m *machine.Term, n uint64) (list []endedOperator, all uint64) {
	records, all := m.Schedule.Operators().EndedSince(n)
	for _, rec := range records {
		list = append(list, endedOperator{rec, m.Cluster.Region(rec.Region)})
	}
	return list, all
}

// push sends orders to the stores that have streams.
func (t *term) push(commands []*operator.Order) {
	for _, c := range commands {
		res, err := t.command(c)
		if err != nil {
			return
		}
		t.send(c.Leader.GetStoreId(), res)
	}
}
