package machine

import (
	"cmp"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/feature"
)

// lifeTimeKey holds the life time that an administrator has set, in nanoseconds.
const lifeTimeKey = "gc/life_time"

// The limits of that life time.
const minLifeTime, maxLifeTime = time.Minute, 365 * 24 * time.Hour

// LifeTime returns how far back in time the scheduler's own runs of gc keep data readable.
func (t *Term) LifeTime() time.Duration { return cmp.Or(t.lifeTime, t.gcConfig.LifeTime) }

// SetLifeTime replaces GCConfig.LifeTime, for this term and all later ones. 0 returns to that setting.
func (t *Term) SetLifeTime(d time.Duration) (*Save, error) {
	op := Op{lifeTimeKey, mustJSON(d)}
	switch {
	case d == 0:
		op.Value = nil
	case d < minLifeTime || d > maxLifeTime:
		return nil, errors.Errorf("gc cannot keep %v of the past: it must be from a minute to 365 days", d)
	case !feature.LifeTime.On(t.ClusterLevel()):
		return nil, errors.New("a scheduler of an earlier release would ignore this life time: " +
			"run `shoal ctl upgrade finish` first")
	case t.collector != nil:
		return nil, errors.New("a client runs gc, and decides how much of the past it keeps: change that client's " +
			"setting, or hand gc back to the scheduler with `shoal ctl gc resume`")
	}
	return &Save{Ops: []Op{op}, take: func(time.Time) { t.lifeTime = d }}, nil
}
