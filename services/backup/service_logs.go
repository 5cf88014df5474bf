package backup

import (
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/watch"
)

// logs are the logs that a service keeps: that of the newest good generation, and for a while the one before.
// The new log begins at the timestamp of its backup, which may be hours ago. The old one ends when the new
// one has passed it, so that the newest commits are always in one of them.
type logs struct {
	service *service
	running sync.WaitGroup

	mu   sync.Mutex // guards the fields below, and those of the elements
	kept []*keptLog // the oldest first
	// raw is set if the newest generation has raw keys, which have no log.
	raw bool
}

// keptLog is the log of one generation.
type keptLog struct {
	m       *Manifest
	started time.Time
	// stop ends its goroutine. With a cause that is an errLogEnds, that also removes its barriers.
	stop context.CancelCauseFunc
	// listed is set once state is known. It is that of the chunks, and not of what was received.
	listed bool
	state  LogState
	// passes is the end that the next log must reach; 0 until there is a next one.
	passes uint64
	// ended is set once the log was stopped for good, and dead if that leaves its generation without new
	// moments.
	ended, dead bool
}

var errLogEnds = errors.NewNoStackError("the log has ended")

// keep starts the logs of the newest good generations, the newest first in the list, unless they were
// started.
func (l *logs) keep(ctx context.Context, good []*Manifest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(good) > 0 {
		raw := !good[0].Data.HasTransactions()
		if raw && !l.raw {
			l.service.Warn("the cluster holds raw keys, whose changes have no timestamps: --log has no effect")
		}
		l.raw = raw
	}
	for _, m := range slices.Backward(good) {
		if n := len(l.kept); !m.Data.HasTransactions() || n > 0 && m.Timestamp <= l.kept[n-1].m.Timestamp {
			continue
		}
		// A log outlasts a failure of the other work, so only stop ends it.
		ctx, stop := context.WithCancelCause(context.WithoutCancel(ctx))
		k := &keptLog{m: m, started: time.Now(), stop: stop, state: LogState{End: m.Timestamp}}
		l.kept = append(l.kept, k)
		l.running.Go(func() { l.run(ctx, k) })
	}
}

// abandon removes the barriers that an earlier service may have left for an expired generation. Its log must
// not start again: retention may delete the generation at once, and the log would then fail, and hold gc
// back.
func (l *logs) abandon(ctx context.Context, m *Manifest) {
	l.mu.Lock()
	started := slices.ContainsFunc(l.kept, func(k *keptLog) bool { return k.m.ID == m.ID })
	l.mu.Unlock()
	if !started { // else review ends it
		l.release(ctx, barrierOf(m.ID), m.LogBarrier())
	}
}

// stopAll ends all logs, and leaves their barriers for the next run.
func (l *logs) stopAll() {
	l.mu.Lock()
	for _, k := range l.kept {
		k.stop(nil)
	}
	l.mu.Unlock()
	l.running.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.service.isSpare() {
		l.kept = nil
	}
}

// run keeps a log until it is stopped.
func (l *logs) run(ctx context.Context, k *keptLog) {
	s, activity := l.service, "log "+k.m.ID
	pauses := wait.Backoff{First: time.Second, Longest: remoteChunkEvery}
	for ctx.Err() == nil {
		err := l.follow(ctx, k)
		switch {
		case ctx.Err() != nil:
		case stderrors.As(err, new(*watch.TooOldError)), stderrors.As(err, new(otherDataError)):
			l.mu.Lock()
			l.giveUp(k, err.Error())
			l.mu.Unlock()
		default:
			s.note(activity, errors.Annotatef(err, "the log in %s", k.m.place))
			pauses.Sleep(ctx) // the loop notices the end of ctx
		}
	}
	s.note(activity, nil)
	if stderrors.Is(context.Cause(ctx), errLogEnds) {
		l.release(ctx, barrierOf(k.m.ID), k.m.LogBarrier())
	}
}

// release removes barriers. If that fails, they expire after MaxLag.
func (l *logs) release(ctx context.Context, names ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastWords)
	defer cancel()
	for _, name := range names {
		_ = barrier.Set(ctx, l.service.scheduler, name, 0, 0)
	}
}

// follow is one run of a log.
func (l *logs) follow(ctx context.Context, k *keptLog) error {
	s := l.service
	m, err := Open(ctx, k.m.place) // again, for the newest settings
	if err != nil {
		return err
	}
	changes, err := OpenChanges(ctx, m)
	if err != nil {
		return err
	}
	if err := changes.Damage(); err != nil {
		s.Warn(err.Error())
	}
	l.update(k, LogState{End: changes.End, Gap: changes.Gap(Latest, Selection{})})
	for !l.review() && wait.Sleep(ctx, firstPause) { // until it is known whether the newest log has passed this one
	}
	if ctx.Err() != nil {
		return nil //nolint:nilerr // a log that is stuck or has been passed ends, and gets no new barrier
	}
	var begun sync.Once
	_, err = Follow(ctx, s.Cluster, changes, LogOptions{
		Hold: max(s.MaxLag, time.Second), Warn: s.Warn, Plaintext: s.Plaintext, others: mostLogs - 1,
		State: func(state LogState) {
			begun.Do(func() { l.release(ctx, barrierOf(m.ID)) })
			l.update(k, state)
			if state.End > changes.End {
				s.note("log "+m.ID, nil)
			}
		},
	})
	return err
}

func (l *logs) update(k *keptLog, state LogState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if state.Gap != nil && k.state.Gap == nil {
		l.service.Warn(fmt.Sprintf("in %s, %s; a new generation follows", k.m.place, DescribeGap(state.Gap)))
	}
	k.listed, k.state = true, state
}

// review ends the logs that the next one has passed, and gives up those that are too far behind. Otherwise
// their barriers would stop gc without a limit. It reports whether the end of the newest log is known.
func (l *logs) review() (known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, maxLag := timestamp.At(l.service.pd.Now()), l.service.MaxLag
	known = len(l.kept) == 0 || l.kept[len(l.kept)-1].listed
	for i, k := range l.kept {
		if k.ended || !k.listed {
			continue
		}
		if i+1 < len(l.kept) {
			next, newest := l.kept[i+1], l.kept[len(l.kept)-1]
			k.passes = cmp.Or(k.passes, k.state.End)
			if !known && time.Since(k.started) < retryTimeout {
				continue
			}
			if k.state.End >= next.m.Timestamp && newest.state.End >= k.passes {
				k.ended = true
				k.stop(errLogEnds)
				continue
			}
		}
		// The age of a backup that has just become good is no lag of its log.
		if since := max(k.state.End, min(timestamp.At(k.m.Ended), now)); now > since+timestamp.Span(maxLag) {
			l.giveUp(k, fmt.Sprintf("it ends at %s, more than --max-lag (%s) ago", form.TimeOf(k.state.End), maxLag))
		}
	}
	for len(l.kept) > mostLogs && l.kept[0].ended {
		l.kept = l.kept[1:]
	}
	return known
}

// giveUp ends a log for good. The caller holds mu.
func (l *logs) giveUp(k *keptLog, why string) {
	k.ended, k.dead = true, true
	k.stop(errLogEnds)
	l.service.Warn(fmt.Sprintf("the log in %s is given up, and gc continues: %s", k.m.place, why))
}

// lose ends the log of a generation that cannot be restored. A restore would otherwise take its chunks for
// the newest data.
func (l *logs) lose(generation uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.kept {
		if k.m.Timestamp == generation && !k.ended {
			l.giveUp(k, "its backup is incomplete")
		}
	}
}

// trouble reports whether the log of a generation has a gap, and whether it was given up.
func (l *logs) trouble(generation uint64) (gap, dead bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.kept {
		if k.m.Timestamp == generation {
			return k.state.Gap != nil, k.dead
		}
	}
	return false, false
}

// describe adds the state of the logs to a report.
func (l *logs) describe(r *api.BackupReport) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.Log = l.service.Log && !l.raw
	for _, k := range l.kept {
		if k.listed {
			r.Checkpoint, r.Gap = max(r.Checkpoint, k.state.End), ""
		}
		if k.state.Gap != nil {
			r.Gap = k.state.Gap.Cause
		}
	}
	for _, k := range l.kept[max(0, len(l.kept)-mostLogs):] {
		r.Barriers = append(r.Barriers, barrierOf(k.m.ID), k.m.LogBarrier())
	}
}

func (s *service) isSpare() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.spare
}

// watch reviews the logs, and reports to the scheduler. It begins with a pause: a service that refuses its
// place at each start must not withdraw that report in between.
func (s *service) watch(ctx context.Context) {
	var last api.BackupReport
	for reported := (time.Time{}); wait.Sleep(ctx, serviceTick); {
		s.logs.review()
		r := s.describe()
		if last.Checkpoint > 0 {
			last.Checkpoint = r.Checkpoint // it changes with each chunk, and each report is a write to etcd
		}
		if (time.Since(reported) > reportEvery || !sameJSON(r, last)) && s.report(ctx) {
			last, reported = r, time.Now()
		}
	}
}

func (s *service) describe() api.BackupReport {
	r := api.BackupReport{Destination: s.Destination, IntervalSeconds: s.Every.Seconds()}
	s.logs.describe(&r)
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Backup, r.Error = s.good, strings.Join(slices.Sorted(maps.Values(s.failures)), "; ")
	return r
}

// report reports whether the scheduler has the service's state, or gets it from another one.
func (s *service) report(ctx context.Context) bool {
	return s.isSpare() || s.Report(ctx, s.describe())
}
