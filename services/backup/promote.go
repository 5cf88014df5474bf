package backup

import (
	"context"
	stderrors "errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// PromoteOptions configure a promotion.
type PromoteOptions struct {
	// Open opens the place that the follower has recorded. If it is nil, the promotion reads no place.
	Open func(url string) (*storage.Place, error)
	// AtLeast is a timestamp of the source that the standby must reach, or 0.
	AtLeast uint64
	Reports
}

// Promotion is the result of a promotion.
type Promotion struct {
	// Source is the ID of the former source, and Moment the timestamp of its state that the cluster has.
	Source uint64 `json:"source_cluster_id"`
	Moment uint64 `json:"moment"`
	// Reverted is set if this run has reverted an unfinished round.
	Reverted bool `json:"reverted"`
}

// placeTimeout is how long a promotion waits for the first answer of the place.
const placeTimeout = 4 * time.Second

// promoting is a promotion in progress. Its upstream is nil if the place is gone.
type promoting struct {
	standby
	atLeast  uint64
	reverted bool
}

// Promote ends a standby: it replays what the place still has, reverts an unfinished round, and lifts the
// fence. After an error or an interruption, it may be called again.
func Promote(ctx context.Context, c *Cluster, o PromoteOptions) (Promotion, error) {
	f, err := c.pd.Fence(ctx)
	p := &promoting{standby: standby{Cluster: c, Reports: o.Reports, record: f.Fence}, atLeast: o.AtLeast}
	switch {
	case err != nil:
	case f.State == api.Promoted: // the stores may not know it yet
		err = p.checkReached()
	case !f.State.Standby():
		err = errors.New("the cluster is no standby: name the standby's schedulers with --pd")
	case f.Progress.Applied == 0:
		err = errors.New("the standby has not loaded a full backup, so it has no state to promote: let `shoal ctl restore --follow` " +
			"finish, or restore a backup into another cluster")
	default:
		err = p.prepare(ctx, o.Open)
	}
	if err == nil {
		err = c.openFence(ctx, api.ChangeFence{To: api.Promoted, Epoch: p.record.Epoch})
	}
	return Promotion{Source: p.record.Source.Cluster, Moment: p.record.Progress.Applied, Reverted: p.reverted}, err
}

// prepare gives the standby its final state. The follower continues until the place and the moment are
// checked.
func (p *promoting) prepare(ctx context.Context, open func(string) (*storage.Place, error)) error {
	if open != nil {
		if err := p.openPlace(ctx, open); err != nil {
			return errors.Annotate(err, "nothing is changed, because the bucket may have later commits; --without-bucket accepts their loss")
		}
	}
	if err := p.awaitMoment(ctx); err != nil {
		return errors.Annotate(err, "nothing is changed")
	}
	claim := api.ChangeFence{To: api.Promoting}
	err := p.holdFence(ctx, claim, p.finish)
	if p.from != nil && ctx.Err() == nil && isOfPlace(err) {
		p.Warn(err.Error() + "; the promotion continues without the bucket")
		p.from = nil
		err = p.holdFence(ctx, claim, p.finish) // a new epoch excludes delayed commits of the failed round
	}
	return errors.Annotate(err, "the standby is not promoted: run the command again")
}

// isOfPlace reports whether an error is a failure of the place, or of a file in it.
func isOfPlace(err error) bool {
	return stderrors.As(err, new(*storage.RequestError)) || stderrors.As(err, new(*DamagedError)) ||
		stderrors.As(err, new(*fs.PathError))
}

// openPlace sets from, unless the place is gone or does not answer. It returns the errors that the user can
// correct, such as a wrong key or wrong credentials.
func (p *promoting) openPlace(ctx context.Context, open func(string) (*storage.Place, error)) error {
	place, err := open(p.record.Source.URL)
	if err != nil {
		return err
	}
	probe, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	switch _, err := place.List(probe); {
	case err == nil:
	case stderrors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
		p.Warn(fmt.Sprintf("%s does not answer within %s, so later commits in it are lost", place, placeTimeout))
		return nil
	case storage.NoBucket(err):
		p.Warn(err.Error())
		return nil
	default:
		return err
	}
	p.from = &upstream{place: place, cluster: p.record.Source.Cluster}
	if err := p.from.list(ctx); err != nil {
		return err
	}
	return p.from.checkKey(ctx)
}

// awaitMoment returns when the standby or the place has the moment that the promotion must reach.
func (p *promoting) awaitMoment(ctx context.Context) error {
	if p.checkReached() != nil {
		p.Step("waiting for the source's log to reach " + form.TimeOf(p.atLeast))
	}
	pauses := wait.Backoff{First: localPollEvery, Longest: remotePollEvery}
	for began := time.Now(); p.checkReached() != nil; {
		if p.from != nil {
			p.from.forget()
			if err := p.from.list(ctx); err != nil {
				return err
			}
			// An error means that less than the latest moment can be restored, which may be enough.
			offer, _ := p.from.Preview(ctx, Request{Moment: Moment{Timestamp: Latest}, TxnOnly: true})
			if offer.Until >= p.atLeast {
				return nil
			}
		}
		if time.Since(began) > retryTimeout {
			return p.checkReached()
		}
		if !pauses.Sleep(ctx) {
			return ctx.Err()
		}
		f, err := p.pd.Fence(ctx)
		if err != nil {
			return err
		}
		p.record = f.Fence
	}
	return nil
}

func (p *promoting) checkReached() error {
	if applied := p.record.Progress.Applied; applied < p.atLeast {
		return errors.Errorf("the standby has the source's state of %s, and not yet that of %s: `shoal ctl health` at the source "+
			"shows whether its log advances", form.TimeOf(applied), form.TimeOf(p.atLeast))
	}
	return nil
}

// finish runs as the holder of the fence.
func (p *promoting) finish(ctx context.Context, f api.Fence) error {
	p.record = f
	if p.from != nil {
		if err := p.replayRest(ctx); err != nil {
			return err
		}
	}
	if err := p.checkReached(); err != nil {
		return err
	}
	if p.record.Progress.Unfinished() {
		if err := p.revertRound(ctx); err != nil {
			return err
		}
		p.reverted = true
	}
	return p.tidy(ctx)
}

// replayRest applies all that the place has now. It does not look again, because the source may still write.
func (p *promoting) replayRest(ctx context.Context) error {
	p.Step("replaying the rest of " + p.from.place.String())
	p.from.forget()
	if err := p.from.list(ctx); err != nil {
		return err
	}
	for {
		r, err := p.from.next(ctx, &p.record.Progress, true)
		if err != nil {
			return err
		}
		if r.from == nil {
			if r.obstacle != "" {
				p.Warn(r.obstacle)
			}
			break
		}
		if err := p.apply(ctx, r); err != nil {
			return err
		}
	}
	if err := p.followSettings(ctx); err != nil {
		p.Warn("the latest grants and revocations are not applied, so check `shoal ctl access`: " + err.Error())
	}
	return nil
}
