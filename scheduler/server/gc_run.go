package server

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// runGC runs gc as the machine decides, until the leadership is lost.
func (t *term) runGC(ctx context.Context, lost <-chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	t.running.Go(func() { <-lost; cancel() }) // ends a waiting request
	tick := time.NewTicker(machine.GCEvery)
	defer tick.Stop()
	for {
		select {
		case <-lost:
			return
		case <-tick.C:
		}
		// Safe points and ages are measured from the latest timestamp, which must advance while no client requests
		// one.
		if _, err := t.timestamp(1); err != nil {
			continue
		}
		if err := t.advanceGC(ctx); endsTerm(err) {
			return
		}
		var run machine.GCRun
		t.Read(func(m *machine.Term) { run = m.GCRun() })
		if run.Step != api.ResolveLocks {
			continue
		}
		began := time.Now()
		ended, err := t.endOldLocks(ctx, run.Point)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			t.log.Warn("old versions are not collected, because locks of old transactions may remain", zap.Error(err))
		} else {
			t.log.Info("old versions may be deleted", zap.Uint64("safe-point", run.Point), zap.Int("ended-transactions", ended),
				zap.Duration("took", time.Since(began)))
		}
		err = t.sequencer.change(func(machine.Now) (*machine.Save, error) { return t.machine.EndGC(ended, err), nil })
		if err != nil {
			return // every failed write ends the term
		}
	}
}

// advanceGC calls the machine once, which may begin or advance a run.
func (t *term) advanceGC(ctx context.Context) error {
	if err := t.sequencer.change(t.machine.FollowClock); err != nil {
		return err
	}
	begins := false
	t.Read(func(m *machine.Term) { begins = m.GCDue(t.now()) })
	if begins {
		return t.moveSafePoints(ctx, (*machine.Term).AdvanceGC)
	}
	return t.sequencer.change(t.machine.AdvanceGC)
}

// tidbBy limits the time for reading TiDB's records.
const tidbBy = 3 * time.Second

// moveSafePoints performs a change that may move the txn safe point. It first reads TiDB's records of running
// transactions, which hold the safe point back.
func (t *term) moveSafePoints(ctx context.Context, f func(*machine.Term, machine.Now) (*machine.Save, error)) error {
	ctx, cancel := context.WithTimeout(ctx, tidbBy)
	defer cancel()
	records := make(map[string][]byte)
	err := t.store.Scan(ctx, api.TiDBTransactions, func(key string, value []byte) error {
		records[key] = value
		return nil
	})
	if err == nil {
		err = ctx.Err() // a caller that has left may have sent a newer change since
	}
	if err != nil {
		return err
	}
	return t.Change(func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		m.CalledBy(clientOf(ctx), records)
		return f(m, at)
	})
}
