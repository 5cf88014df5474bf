package backup

import (
	"cmp"
	"context"
	stderrors "errors"
	"maps"
	"slices"
	"strings"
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
	// Consumers cannot continue, because their positions are timestamps of the source. A later run lists
	// those that have not been deleted since.
	Consumers []InheritedConsumer `json:"lost_consumers"`
}

// InheritedConsumer names a consumer of the source.
type InheritedConsumer struct {
	Keyspace string `json:"keyspace"`
	Name     string `json:"name"`
}

// placeTimeout is how long a promotion waits for the first answer of the place.
const placeTimeout = 4 * time.Second

// promoting is a promotion in progress. Its upstream is nil if it reads no place.
type promoting struct {
	standby
	atLeast  uint64
	reverted bool
}

// Promote ends a standby: it replays all that the place has, reverts an unfinished round, and lifts the
// fence. After an error or an interruption, a follower continues, and Promote may be called again.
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
	done := Promotion{Source: p.record.Source.Cluster, Moment: p.record.Progress.Applied, Reverted: p.reverted}
	if err == nil {
		done.Consumers = p.inheritedConsumers(ctx)
	}
	return done, err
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
	err := p.holdFence(ctx, api.ChangeFence{To: api.Promoting}, p.finish)
	if err != nil && p.from != nil {
		return errors.Annotate(err, "the standby is not promoted: mend the cause and run the command again, or accept the "+
			"loss of what it has not replayed with --without-bucket")
	}
	return errors.Annotate(err, "the standby is not promoted: run the command again")
}

// openPlace sets from. A place that is empty or silent is an error too: a lost bucket looks just like a wrong
// URL or a network fault, and a promotion cannot be undone.
func (p *promoting) openPlace(ctx context.Context, open func(string) (*storage.Place, error)) error {
	place, err := open(p.record.Source.URL)
	if err != nil {
		return err
	}
	probe, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	if _, err = place.List(probe); stderrors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = errors.Errorf("%s does not answer within %s", place, placeTimeout)
	}
	if err != nil {
		return err
	}
	p.from = &upstream{place: place, cluster: p.record.Source.Cluster}
	if err := p.from.list(ctx); err != nil {
		return err
	}
	if len(p.from.Generations) == 0 {
		return errors.Errorf("%s has no backup of cluster %d", place, p.record.Source.Cluster)
	}
	// Such a path has no later generations.
	if g := p.from.Generations[0]; g.place == place && strings.Contains(place.String(), g.Name()) &&
		!strings.Contains(p.record.Source.URL, g.Name()) {
		return errors.Errorf("%s is only one generation: give the URL above it", place)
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
		return errors.Errorf("the standby has the source's state of %s, and not yet that of %s: the health of the source "+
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
	p.atLeast = max(p.atLeast, p.record.Progress.Target) // a full backup may end before it
	for {
		r, err := p.from.next(ctx, &p.record.Progress, true)
		if err != nil {
			return err
		}
		if r.obstacle != "" {
			return errors.Errorf("the replay ends at %s, because %s", form.TimeOf(p.record.Progress.Applied), r.obstacle)
		}
		if r.from == nil {
			break
		}
		if err := p.apply(ctx, r); err != nil {
			return err
		}
	}
	if err := p.checkNothingIsLeft(ctx); err != nil {
		return err
	}
	return errors.Annotate(p.followSettings(ctx), "the latest grants and revocations cannot be applied")
}

// checkNothingIsLeft returns an error if a generation has had later commits than the standby has. The log of
// an older generation may end without any fault, while that of a newer one is damaged.
func (p *promoting) checkNothingIsLeft(ctx context.Context) error {
	applied, finished := p.record.Progress.Applied, where(p.from.Generations, (*Generation).Finished)
	for _, g := range finished[max(0, len(finished)-mostLogs):] {
		if err := g.open(ctx); err != nil {
			return err
		}
		if g.written() > applied {
			return errors.Errorf("the replay ends at %s, but %s has had commits up to %s: %s", form.TimeOf(applied), g.place,
				form.TimeOf(g.written()), cmp.Or(g.whyLogStops(), "it is not checked yet"))
		}
	}
	return nil
}

// inheritedConsumers returns the consumers of the source: those that have a position, but have never reported
// to this cluster's scheduler. It omits the keyspaces that cannot be read, such as disabled ones.
func (p *promoting) inheritedConsumers(ctx context.Context) []InheritedConsumer {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	own, _ := p.pd.Consumers(ctx, "") // after an error, the list is too long rather than too short
	found := []InheritedConsumer{}
	for _, keyspace := range append(slices.Sorted(maps.Keys(p.record.Progress.Keyspaces)), "") {
		client, err := p.openKeys(ctx, keyspace)
		if err != nil {
			continue
		}
		names, _ := client.ConsumerNames(ctx)
		client.Close(ctx)
		for _, name := range names {
			if !slices.ContainsFunc(own, func(c api.Consumer) bool { return c.Keyspace == keyspace && c.Name == name }) {
				found = append(found, InheritedConsumer{keyspace, name})
			}
		}
	}
	return found
}
