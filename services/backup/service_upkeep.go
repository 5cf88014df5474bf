package backup

import (
	"cmp"
	"context"
	"time"

	"github.com/pingcap/errors"
)

// The two jobs in this file must not wait for a backup, which may take hours or fail for days. Two services
// may do them at the same time.

// sweepEvery is how often a service looks for generations to delete.
const sweepEvery = time.Hour

// repeat does a job whenever wake receives, and from the first time on also at an interval. A spare skips
// the job.
func (s *service) repeat(ctx context.Context, activity string, wake <-chan struct{}, every time.Duration,
	job func(context.Context) error,
) {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-due:
		}
		due = time.After(every)
		if s.isSpare() {
			continue
		}
		err := job(ctx)
		if ctx.Err() == nil {
			s.note(activity, err)
		}
	}
}

func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// sweep deletes the generations that expired a day ago. It writes nothing, so it also makes room in a place
// that is full. A refusal, such as that of an object lock, does not keep it from the other generations.
func (s *service) sweep(ctx context.Context) error {
	catalog, err := OpenCatalog(ctx, s.place, s.id)
	if err != nil {
		return err
	}
	for _, g := range catalog.Generations {
		if g.Expired.IsZero() || time.Since(g.Expired)+time.Duration(s.serverAhead.Load()) < linger {
			continue
		}
		failed := deleteGeneration(ctx, g.place)
		switch {
		case failed != nil:
			err = cmp.Or(err, errors.Annotatef(failed, "generation %s cannot be deleted", g.Name()))
		case s.place.KeepsVersions(ctx):
			s.Warn("generation " + g.Name() + " is deleted, but the bucket keeps old versions: its space becomes free only " +
				"if a lifecycle rule expires noncurrent versions")
		default:
			s.Say("generation " + g.Name() + " is deleted")
		}
	}
	return err
}

// settingsKeeper returns the job that saves changed settings in the newest good generation. A running log
// does that too, but raw keys have no log, and a revoked grant would return with their restore.
func (s *service) settingsKeeper() func(context.Context) error {
	var in *Manifest
	var saved *Settings
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, tendEvery)
		defer cancel()
		if m := s.newest.Load(); m != in {
			in = m
			saved, _ = NewestSettings(ctx, m) // a new copy replaces one that cannot be read
		}
		now, err := s.readSettings(ctx)
		if err == nil {
			saved, err = now.replace(ctx, in.place, saved)
		}
		return errors.Annotate(err, "the cluster's settings cannot be saved")
	}
}
