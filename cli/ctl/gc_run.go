package ctl

import (
	"cmp"
	"context"
	"regexp"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// The scheduler has one run of gc at a time, and answers a request for another one with the current run. So
// `gc run` must tell its own run from the automatic ones before and after it.

const (
	collectPoll = 200 * time.Millisecond
	// allTimestamps is about the age of the earliest possible timestamp, which is from 1970.
	allTimestamps = 50 * 365 * 24 * time.Hour
	// answerDelay is the time that may pass between the start of a run and the scheduler's answer.
	answerDelay = 5 * time.Second
	// startAttempts limits the requests for a run.
	startAttempts = 3
	// nextRunBegan precedes a state that is no longer that of the command's own run.
	nextRunBegan = "the collection is done, and the scheduler has begun the next one"
)

// localPort matches the part of a network error that changes with each connection.
var localPort = regexp.MustCompile(`:\d+->`)

// gcSteps reports each step of gc, and each reason for a wait, once.
type gcSteps struct {
	report   func(string)
	reported map[string]bool
}

func (p *gcSteps) note(step string, c api.GCRun) {
	if c.Error != "" {
		step += ": " + c.Error
	}
	if key := localPort.ReplaceAllString(step, ""); !p.reported[key] {
		p.reported[key] = true
		p.report(step)
	}
}

// collect starts a gc on the scheduler and waits for its end. It reports each step.
func collect(ctx context.Context, pd *pdapi.Client, keep time.Duration, report func(string)) error {
	steps := &gcSteps{report: report, reported: make(map[string]bool)}
	own, err := beginCollection(ctx, pd, keep, steps)
	if err != nil {
		return err
	}
	c, err := awaitCollection(ctx, pd, func(c api.GCRun) bool {
		if c.Target != own.Target {
			return false
		}
		steps.note(string(c.Step), c)
		return true
	})
	switch {
	case err != nil && ctx.Err() != nil:
		return errors.Annotate(err, "the collection goes on without this command")
	case err != nil: // a run ends with its leader
		return errors.Annotate(err, "gc may have stopped; `shoal ctl gc` shows its state")
	case c.Step == api.NotCollected:
		return errors.New("another scheduler leads now, and does not know of the collection: run it again")
	case c.Step == api.CollectFails, followsFailure(c, own):
		return errors.Errorf("the collection failed: %s", cmp.Or(c.LastFailure, c.Error))
	case c.Target != own.Target:
		report(nextRunBegan)
	}
	return nil
}

// beginCollection starts a run, or joins one that begins at the same moment and keeps at most answerDelay
// more than keep. It waits for every other run, because that may keep more.
func beginCollection(ctx context.Context, pd *pdapi.Client, keep time.Duration, steps *gcSteps) (api.GCRun, error) {
	for range startAttempts {
		if err := awaitEarlierRun(ctx, pd, steps); err != nil {
			return api.GCRun{}, err
		}
		run, err := pd.Collect(ctx, keep)
		if err != nil || timestamp.Elapsed(run.Target, run.Timestamp) <= keep+answerDelay {
			return run, err
		}
	}
	return api.GCRun{}, errors.New("no collection was started, because other runs always began first: try again")
}

// awaitEarlierRun waits until no gc is running. It gives up if a run fails and the next one follows at once,
// because that can repeat for as long as the cause lasts.
func awaitEarlierRun(ctx context.Context, pd *pdapi.Client, steps *gcSteps) error {
	var first *api.GCRun
	c, err := awaitCollection(ctx, pd, func(c api.GCRun) bool {
		first = cmp.Or(first, &c)
		if followsFailure(c, *first) {
			return false
		}
		steps.note("waiting for an earlier run", c)
		return true
	})
	if err == nil && isRunning(c) {
		return errors.Errorf("no collection was started, because an earlier one has failed, and the scheduler is "+
			"trying again: %s", c.LastFailure)
	}
	return err
}

// followsFailure reports whether a run has failed, and c is the next one. An automatic run can begin between
// two polls.
func followsFailure(c, earlier api.GCRun) bool {
	return c.Target != earlier.Target && c.LastFailure != ""
}

func isRunning(c api.GCRun) bool { return c.Step == api.TellStores || c.Step == api.ResolveLocks }

// awaitCollection waits until no gc is running, and returns the latest one. It calls goOn with each state
// of a running gc, and stops waiting if goOn returns false.
func awaitCollection(ctx context.Context, pd *pdapi.Client, goOn func(api.GCRun) bool) (api.GCRun, error) {
	poll := time.NewTicker(collectPoll)
	defer poll.Stop()
	for {
		c, err := pd.Collection(ctx)
		if err != nil || !isRunning(c) {
			return c, err
		}
		if !goOn(c) {
			return c, nil
		}
		select {
		case <-ctx.Done():
			return c, ctx.Err()
		case <-poll.C:
		}
	}
}
