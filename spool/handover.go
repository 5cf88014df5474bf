package spool

import (
	"bytes"
	"context"
	stderrors "errors"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

// pump reads kept rows and starts the batches that the machine returns, until the spool stops.
func (s *Spool) pump() {
	for s.ctx.Err() == nil {
		unread := s.fill()
		if unread != nil {
			s.delayed(unread)
		}
		s.mu.Lock()
		now := s.since()
		batch, wake, ok := s.machine.Next(now)
		if unread != nil {
			wake = now + s.opts.RetryInterval
		}
		s.mu.Unlock()
		if ok {
			s.work.Go(func() { s.handOver(batch) })
			continue
		}
		var pause <-chan time.Time
		if wake > 0 {
			pause = time.After(wake - now)
		}
		select {
		case <-s.kick:
		case <-pause:
		case <-s.ctx.Done():
		}
	}
}

// windowRows limits the rows in memory. Each needs some hundred bytes there, however short it is.
const windowRows = 100_000

// fill reads rows until those in memory are enough for all batches, twice.
func (s *Spool) fill() error {
	for {
		s.mu.Lock()
		full := s.held >= 2*int(s.opts.BatchSize)*s.opts.RetryConcurrency || len(s.window) >= windowRows
		s.mu.Unlock()
		if full {
			return nil
		}
		if len(s.unwindowed) == 0 {
			s.unwindowed = nil // frees the record
			rows, ok, err := s.queue.Read()
			if lost := s.queue.NewlyUnreadable(); lost > 0 {
				s.metrics.rows.WithLabelValues(queue.Unreadable).Add(float64(lost))
			}
			if !ok || err != nil {
				return err
			}
			s.unwindowed = rows
		}
		r := s.unwindowed[0]
		s.unwindowed = s.unwindowed[1:]
		region := s.regionOf(r)
		s.mu.Lock()
		s.window[r.ID], s.oldest = r, min(s.oldest, r.ID)
		s.held += sizeOf(r)
		s.machine.Add(machine.Row{ID: r.ID, Key: xxhash.Sum64(r.Key), Region: region, Size: sizeOf(r)})
		s.mu.Unlock()
	}
}

func sizeOf(r queue.Row) int { return len(r.Key) + len(r.Value) }

func (s *Spool) regionOf(r queue.Row) uint64 {
	c := s.reachable()
	if c == nil {
		return 0
	}
	return s.regions(s.ctx, c, []Row{r.Pair})[0]
}

// handOver carries out a batch.
func (s *Spool) handOver(b machine.Batch) {
	rows := make([]queue.Row, len(b.Rows))
	s.mu.Lock()
	for i, r := range b.Rows {
		rows[i] = s.window[r.ID]
	}
	s.mu.Unlock()
	h := &handover{Spool: s, rows: rows}
	outcome := machine.Answered
	switch err := h.run(); {
	case err != nil && s.ctx.Err() == nil:
		s.delayed(errors.Annotate(err, "kept rows cannot be handed over"))
		outcome = machine.Failed
	case !h.asked:
		outcome = machine.NotAsked
	}
	left := make(map[uint64]uint64)
	for _, r := range h.rows {
		left[r.ID] = s.regionOf(r)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range rows {
		if _, again := left[r.ID]; !again {
			delete(s.window, r.ID)
			s.held -= sizeOf(r)
		}
	}
	for _, r := range h.rows {
		s.window[r.ID] = r // with its last attempt
	}
	s.machine.End(b, left, outcome, s.since())
	s.wake()
}

// handover is one batch. Rows that are finished leave it.
type handover struct {
	*Spool
	rows  []queue.Row
	asked bool // the cluster had a part in the outcome
}

// run ends when no row is left, or with an error.
func (h *handover) run() error {
	if err := h.giveUp(); err != nil || len(h.rows) == 0 {
		return err
	}
	c := h.reachable()
	if c == nil {
		return h.unreachable()
	}
	if err := h.rate.WaitN(h.ctx, min(h.size(), h.rate.Burst())); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(h.ctx, h.opts.WriteTimeout)
	defer cancel()
	h.asked = true
	if err := h.settle(ctx, c); err != nil {
		return err
	}
	if err := h.giveUp(); err != nil { // rows whose earlier transaction has committed nothing
		return err
	}
	return h.writeAll(c)
}

// writeAll writes the rows, and repeats the transaction after conflicts. If the cluster refuses a row, its
// error does not name the row, so writeAll divides the batch until that row is alone.
func (h *handover) writeAll(c cluster) error {
	ctx, cancel := context.WithTimeout(h.ctx, h.opts.WriteTimeout)
	defer cancel()
	for len(h.rows) > 0 {
		switch err := h.write(ctx, c); {
		case err == nil, conflicting(err) && ctx.Err() == nil:
		case !stderrors.Is(err, ErrRow):
			return err
		case len(h.rows) == 1:
			h.opts.Logger.Warn("the cluster refuses a kept row", zap.Uint64("id", h.rows[0].ID))
			return h.lose([]queue.Loser{{Row: h.rows[0], Reason: string(machine.Refused), Error: err.Error()}})
		default:
			n := len(h.rows) / 2
			half := &handover{Spool: h.Spool, rows: slices.Clone(h.rows[:n])}
			err := half.writeAll(c)
			if h.rows = append(half.rows, h.rows[n:]...); err != nil {
				return err
			}
			return h.writeAll(c)
		}
	}
	return nil
}

func (h *handover) size() (n int) {
	for _, r := range h.rows {
		n += sizeOf(r)
	}
	return n
}

// finish removes rows from the batch.
func (h *handover) finish(done func(queue.Row) bool) {
	h.rows = slices.DeleteFunc(slices.Clone(h.rows), done)
}

// lose moves rows to the file of losers.
func (h *handover) lose(losers []queue.Loser) error {
	byReason := make(map[string][]queue.Loser)
	for _, l := range losers {
		byReason[l.Reason] = append(byReason[l.Reason], l)
	}
	for reason, some := range byReason {
		if err := h.queue.Lose(some); err != nil {
			return err
		}
		h.metrics.rows.WithLabelValues(reason).Add(float64(len(some)))
		h.finish(func(r queue.Row) bool {
			return slices.ContainsFunc(some, func(l queue.Loser) bool { return l.ID == r.ID })
		})
	}
	return nil
}

// giveUp removes rows of deleted keyspaces. It also removes rows that are too old or purged, unless a
// transaction may have committed them.
func (h *handover) giveUp() error {
	oldest := machine.Timestamp(machine.Millis(h.now()) - h.opts.MaxAge.Milliseconds())
	var losers []queue.Loser
	for _, r := range h.rows {
		switch {
		case h.queue.Orphaned(r.ID):
			losers = append(losers, queue.Loser{Row: r, Reason: string(machine.Refused), Error: "its keyspace was deleted"})
		case r.Tried.Start > 0 && !isForeign(h.unreachable()): // another cluster does not know the outcome
		case h.queue.Purged(r.ID):
			losers = append(losers, queue.Loser{Row: r, Reason: string(machine.Purged)})
		case r.Accepted < oldest:
			losers = append(losers, queue.Loser{Row: r, Reason: string(machine.Expired)})
		}
	}
	return h.lose(losers)
}

// settle finds out whether earlier transactions have committed rows of this batch.
func (h *handover) settle(ctx context.Context, c cluster) error {
	for i := 0; i < len(h.rows); {
		tried, direct := h.rows[i].Tried, h.rows[i].Direct
		if tried.Start == 0 {
			i++
			continue
		}
		commit, err := c.outcome(ctx, tried)
		if err != nil {
			return err
		}
		same := func(r queue.Row) bool { return r.Tried.Start == tried.Start }
		if commit > 0 {
			if err := h.handedOver(commit, direct, same); err != nil {
				return err
			}
			continue
		}
		for j := range h.rows {
			if same(h.rows[j]) {
				h.rows[j].Tried, h.rows[j].Direct = queue.Attempt{}, false
			}
		}
	}
	return nil
}

// handedOver finishes the rows that a transaction has committed.
func (h *handover) handedOver(commit uint64, direct bool, of func(queue.Row) bool) error {
	h.heard(commit)
	var ids []uint64
	for _, r := range h.rows {
		if of(r) {
			ids = append(ids, r.ID)
		}
	}
	if err := h.queue.HandedOver(commit, direct, ids); err != nil {
		return err
	}
	h.metrics.rows.WithLabelValues(outcomeHandedOver).Add(float64(len(ids)))
	h.finish(of)
	return nil
}

// write compares all rows with the newest records of their keys, and commits those that are newer. Any commit
// on these keys after the transaction's start makes it fail with a conflict.
func (h *handover) write(ctx context.Context, c cluster) error {
	start, err := h.timestamp(ctx, c)
	if err != nil {
		return err
	}
	slices.SortFunc(h.rows, func(a, b queue.Row) int { return bytes.Compare(a.Key, b.Key) })
	if err := h.judge(ctx, c, start); err != nil || len(h.rows) == 0 {
		return err
	}
	ids, pairs := make([]uint64, len(h.rows)), make([]queue.Pair, len(h.rows))
	tried := queue.Attempt{Start: start, Primary: h.rows[0].Key}
	for i, r := range h.rows {
		ids[i], pairs[i] = r.ID, r.Pair
	}
	if err := h.queue.Try(tried, ids); err != nil {
		return err
	}
	commit, err := c.commit(ctx, start, pairs)
	if conflicting(err) || stderrors.Is(err, ErrRow) { // nothing is committed
		return err
	}
	for i := range h.rows {
		h.rows[i].Tried = tried
	}
	if err != nil {
		return err
	}
	return h.handedOver(commit, false, func(queue.Row) bool { return true })
}

// judge moves the rows that must not be written to the file of losers.
func (h *handover) judge(ctx context.Context, c cluster, start uint64) error {
	keys := make([][]byte, len(h.rows))
	for i, r := range h.rows {
		keys[i] = r.Key
	}
	evidence, err := c.newest(ctx, start, keys)
	if err != nil {
		return err
	}
	var safe uint64
	if h.opts.LoseOlder {
		if safe, err = c.safePoint(ctx); err != nil {
			return err
		}
	}
	var losers []queue.Loser
	for i, r := range h.rows {
		e := evidence[i]
		e.Own, e.Deleted = h.queue.Own(e.Newest), max(e.Deleted, safe)
		switch v := machine.Judge(r.Accepted, e); v {
		case machine.Write:
		case machine.Newer:
			losers = append(losers, queue.Loser{Row: r, Reason: string(v), Newer: e.Newest})
		default:
			losers = append(losers, queue.Loser{Row: r, Reason: string(v)})
		}
	}
	if len(losers) > 0 {
		h.opts.Logger.Warn("kept rows lose", zap.Int("rows", len(losers)), zap.String("reason", losers[0].Reason))
	}
	return h.lose(losers)
}
