package raftstore

import (
	"slices"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/region"
)

// applyWorker applies one engine batch per step. The workers of a store fill and commit their batches at the
// same time, as far as the applyQueue allows.
type applyWorker struct {
	s     *Store
	index int
	m     *apply.Machine
	batch engine.Batch
	tasks []apply.Work // left by the last step
	space []apply.Work // the queue's former array
}

func (s *Store) newApplyWorker(index int) *applyWorker {
	return &applyWorker{s: s, index: index, m: s.apply.Fork()}
}

// runApplyWorkers runs the workers until done is closed, and then applies the remaining work. A worker cannot
// do that alone, because its work may wait for another worker's.
func (s *Store) runApplyWorkers(done <-chan struct{}) {
	var workers []*applyWorker
	var running sync.WaitGroup
	for i, at := range s.applying {
		w := s.newApplyWorker(i)
		workers = append(workers, w)
		running.Go(func() { serve(done, s.applyQueue.lanes[i].wake, s.watched(at, w), false) })
	}
	running.Wait()
	for {
		next := slices.IndexFunc(workers, (*applyWorker).waiting)
		if next < 0 {
			break
		}
		workers[next].step()
	}
	for _, w := range workers {
		w.close()
	}
}

func (w *applyWorker) waiting() bool { return len(w.tasks) > 0 || w.s.applyQueue.waiting(w.index) }

func (w *applyWorker) step() bool {
	queue := w.s.applyQueue
	if len(w.tasks) == 0 {
		w.space = queue.take(w.index, w.space)
		if w.tasks = w.space; len(w.tasks) == 0 {
			return false // another worker has failed since the call of waiting
		}
	}
	err := w.applyBatch()
	if err != nil { // the store will never apply the remaining work
		left := queue.close()
		abandonTasks(w.tasks)
		abandonTasks(left)
		w.tasks = nil
	}
	if len(w.tasks) == 0 {
		last := queue.finish(w.index)
		if last {
			w.m.Abandon(answer, region.ErrUndetermined)
		}
	}
	return err == nil
}

// applyBatch applies the first part of the worker's tasks.
func (w *applyWorker) applyBatch() error {
	s := w.s
	if w.batch == nil {
		w.batch = s.opts.Disk.Data.NewBatch()
	}
	begin := time.Now()
	round, rest, err := s.opts.Disk.Apply(w.m, w.tasks, w.batch)
	s.opts.Metrics.applied(begin, len(round.Reply))
	if s.opts.Watch.Apply != nil {
		// rest may contain work that was parked before, so it can be longer than tasks.
		s.opts.Watch.Apply(w.tasks[:max(0, len(w.tasks)-len(rest))], &round)
	}
	if err != nil {
		s.fail(err) // before the callers are answered: from here on the store serves no read, which could miss their writes
	}
	for _, r := range round.Reply {
		answer(r)
	}
	s.postAll(round.Mail)
	if len(round.Observed) > 0 && s.opts.Observed != nil {
		s.opts.Observed(round.Observed)
	}
	if round.Hash != nil && err == nil {
		s.enqueueHash(round.Hash)
	}
	w.tasks = rest
	return err
}

func answer(r apply.Reply) { r.Done(r.Err) }

func abandonTasks(tasks []apply.Work) {
	for i := range tasks {
		tasks[i].Abandon(answer, region.ErrUndetermined)
	}
}

// close answers the callers that wait for parked work, and closes the batch. No other worker may run.
func (w *applyWorker) close() {
	w.m.Abandon(answer, region.ErrUndetermined)
	if w.batch != nil {
		_ = w.batch.Close()
	}
}
