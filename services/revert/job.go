package revert

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A job stores no state on its machine. The cluster has two barriers, which last for api.RevertFor after
// their last renewal:
//
//	the hold  keeps the snapshots that the job reads. It outlasts the job, because a dry run is followed by a
//	          real one, and a revert by its own revert.
//	the mark  exists from the first write to the end. Its name has the prefix and the source's moment, and its
//	          timestamp is Began.
//
// The next run of an interrupted job takes Began from the mark. With a new one, it would overwrite what
// programs have written since the first run, and a revert to it would undo only the second half.

// Job is an administrator's revert of the keys with a prefix.
type Job struct {
	Revert
	// Continues is set if an earlier run has been interrupted.
	Continues bool

	cluster *client.Cluster
	request api.Revert
	// undone is the mark of the interrupted job that this one reverts, or empty.
	undone string
}

// UnfinishedError means that the revert of the same keys to another moment has not ended.
type UnfinishedError struct {
	// To and Began are the timestamps of that revert, and Mark is the name of its barrier.
	To, Began uint64
	Mark      string
}

func (e *UnfinishedError) Error() string {
	return fmt.Sprintf("the revert of these keys to %s has not ended: continue it with --to %d, undo it with --to %d, "+
		"or give it up with `shoal ctl gc drop-barrier %s`", form.TimeOf(e.To), e.To, e.Began, e.Mark)
}

// Begin begins a job, or finds the interrupted one. It changes nothing. Of the request it needs Keyspace,
// Prefix and From. c is the keyspace's client.
func Begin(ctx context.Context, cluster *client.Cluster, c *kvclient.Client, q api.Revert, source Source,
) (j *Job, err error) {
	q.To = source.Timestamp()
	j = &Job{Revert: Revert{Client: c, Keys: keyrange.Prefix(q.Prefix), Source: source}, cluster: cluster, request: q}
	if j.Began, err = j.now(ctx); err != nil {
		return nil, err
	}
	points, err := cluster.API().SafePoints(ctx)
	if err != nil {
		return nil, err
	}
	for _, b := range points.Barriers {
		text, sameKeys := strings.CutPrefix(b.ServiceID, j.markPrefix())
		switch to, malformed := strconv.ParseUint(text, 10, 64); {
		case !sameKeys || malformed != nil || b.ExpiredAt <= cluster.API().Now().Unix():
		case to == q.To:
			j.Began, j.Continues = b.SafePoint, true
		case b.SafePoint == q.To:
			j.undone = b.ServiceID
		default:
			return nil, &UnfinishedError{To: to, Began: b.SafePoint, Mark: b.ServiceID}
		}
	}
	return j, nil
}

// EndsAnother reports whether the job continues or undoes an interrupted one. Then it must be applied even if
// no key differs, or the cluster would keep the mark.
func (j *Job) EndsAnother() bool { return j.Continues || j.undone != "" }

// markPrefix begins the names of the marks for the job's keys. The right monitor shows barriers, so the name
// has only a hash of the prefix.
func (j *Job) markPrefix() string {
	hash := sha256.Sum256(fmt.Appendf(nil, "%q%q", j.Client.Keys().Bounds().Start, j.Keys.Start))
	return fmt.Sprintf("%s%x-to-", api.RevertMark, hash[:8])
}

func (j *Job) now(ctx context.Context) (ts uint64, err error) {
	err = request(ctx, func(ctx context.Context) (err error) {
		ts, err = j.Client.Timestamp(ctx)
		return err
	})
	return ts, err
}

// Hold keeps gc from deleting what the job reads while do runs. It returns barrier.ErrGone if that is too
// late.
func (j *Job) Hold(ctx context.Context, do func(context.Context) error) error {
	oldest := j.Began
	if past, own := j.Source.(snapshot); own {
		oldest = min(oldest, past.ts)
	}
	return barrier.During(ctx, j.Client.Scheduler(), fmt.Sprint(api.RevertHold, oldest), oldest, api.RevertFor, do)
}

// Outcome is the result of a job that has ended.
type Outcome struct {
	Written
	// Checked is a timestamp after the last write. At that timestamp, the keys have the source's state, except
	// for those in Changed, which other programs have changed after Began. Changed is nil if there are none.
	// Otherwise the caller must close it.
	Checked uint64
	Changed *Plan
}

// Announce records in the audit log that a plan will be applied.
func (j *Job) Announce(ctx context.Context, p *Plan) error {
	q := j.request
	q.Began, q.Differences = j.Began, p.Keys()
	return errors.Annotate(j.cluster.API().RecordRevert(ctx, q), "the revert cannot be recorded in the audit log")
}

// Apply writes the plan of the timestamp Began, and checks the result. It must run within Hold. progress is
// that of Write. After an error, the next job with the same request continues this one.
func (j *Job) Apply(ctx context.Context, p *Plan, progress func(keys int)) (o Outcome, err error) {
	scheduler, mark := j.Client.Scheduler(), fmt.Sprint(j.markPrefix(), j.request.To)
	if j.undone != "" {
		if err := barrier.Set(ctx, scheduler, j.undone, 0, 0); err != nil {
			return o, err
		}
	}
	err = barrier.During(ctx, scheduler, mark, j.Began, api.RevertFor, func(ctx context.Context) (err error) {
		if o.Written, err = j.Write(ctx, p.Each, progress); err != nil {
			return err
		}
		return j.check(ctx, &o)
	})
	if err == nil {
		err = barrier.Set(ctx, scheduler, mark, 0, 0)
	}
	if o.Changed != nil && (err != nil || o.Changed.Keys() == 0) {
		o.Changed.Close()
		o.Changed = nil
	}
	return o, err
}

// check finds the keys that differ after the writes. The skipped keys are not enough: a program may also have
// changed a key that did not differ at Began, or that the job has already written. Only a second comparison
// finds them all. But it is not needed if the job's own writes are the only changes since Began.
func (j *Job) check(ctx context.Context, o *Outcome) (err error) {
	if o.Checked, err = j.now(ctx); err != nil {
		return err
	}
	if o.Skipped > 0 || !j.changesAre(ctx, o.Keys, o.Checked) {
		o.Changed, err = j.Plan(ctx, o.Checked)
	}
	return err
}
