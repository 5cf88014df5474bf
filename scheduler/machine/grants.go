package machine

import (
	"encoding/binary"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/oracle"
)

// RenewalsPerWindow is how often RenewIDs and Timestamps.Renew are called per window of timestamps.
const RenewalsPerWindow = 6

// AllocIDs allocates count consecutive ids and returns the first.
func (t *Term) AllocIDs(count uint64) (first uint64, save *Save, err error) {
	g := t.ids.Next(count)
	switch g.Verdict {
	case oracle.Granted:
		return g.First, nil, nil
	case oracle.SaveFirst:
		return 0, t.saveIDs(g.Save), nil
	}
	return 0, nil, ErrTooMany
}

// IDBound returns the saved bound: no id above it was allocated.
func (t *Term) IDBound() uint64 { return t.ids.Bound() }

// RenewIDs reserves more ids in advance; it returns nil while there are enough.
func (t *Term) RenewIDs(Now) (*Save, error) {
	if bound := t.ids.Renew(); bound > 0 {
		return t.saveIDs(bound), nil
	}
	return nil, nil
}

func (t *Term) saveIDs(bound uint64) *Save {
	return &Save{Ops: []Op{{idKey, bigEndian(bound)}}, take: func(time.Time) { t.ids.Saved(bound) }}
}

// Timestamps allocates timestamps. It is a separate machine.
type Timestamps struct {
	oracle *oracle.Timestamps
	began  time.Time // the term, on the monotonic clock
}

// ErrLater means that large batches have moved timestamps ahead of the clock, and the request must wait.
var ErrLater = errors.NewNoStackError("timestamps are ahead of the clock")

// Next allocates count timestamps and returns the last one. The others are directly below it, with the same
// physical part, which is in milliseconds since the epoch.
func (ts *Timestamps) Next(count uint32, at Now) (physical, logical int64, save *Save, err error) {
	g := ts.oracle.Next(count, at.Wall.UnixMilli(), at.Now)
	switch g.Verdict {
	case oracle.Granted:
		return g.Physical, g.Logical, nil, nil
	case oracle.SaveFirst:
		return 0, 0, ts.save(g.Save), nil
	case oracle.Later:
		return 0, 0, nil, ErrLater
	}
	return 0, 0, nil, ErrTooMany
}

// Renew keeps the saved bound ahead of the clock, so that requests need not wait for it; it returns nil while
// the bound is far enough.
func (ts *Timestamps) Renew(at Now) (*Save, error) {
	if bound := ts.oracle.Renew(at.Wall.UnixMilli()); bound > 0 {
		return ts.save(bound), nil
	}
	return nil, nil
}

// maxRaise limits Raise. Timestamps never go back, so a wrong number would do lasting harm.
const maxRaise = 366 * 24 * time.Hour

// Raise makes all later timestamps exceed a timestamp. Like an allocation, it must be repeated after a Save.
func (ts *Timestamps) Raise(above uint64, at Now) (*Save, error) {
	physical := timestamp.Physical(above) + 1
	if physical > max(at.Wall.UnixMilli(), ts.oracle.Physical())+maxRaise.Milliseconds() {
		return nil, errors.Errorf("timestamp %d is more than a year ahead of the cluster: correct the schedulers' clocks", above)
	}
	if bound := ts.oracle.Raise(physical, at.Now); bound > 0 {
		return ts.save(bound), nil
	}
	return nil, nil
}

// Ahead returns by how much timestamps are ahead of the wall clock. They advance at half the speed until the
// clock has caught up.
func (ts *Timestamps) Ahead(wall time.Time) time.Duration {
	return time.Duration(ts.oracle.Physical()-wall.UnixMilli()) * time.Millisecond
}

// Latest returns a timestamp that is not below any allocated one, and about as high as the next one.
func (ts *Timestamps) Latest(at Now) uint64 {
	return timestamp.Compose(ts.oracle.Estimate(at.Wall.UnixMilli(), at.Now, ts.began)+1, 0)
}

// Bound returns the time, in milliseconds since the epoch, that no timestamp has reached yet.
func (ts *Timestamps) Bound() uint64 { return uint64(ts.oracle.Bound()) }

func (ts *Timestamps) save(bound int64) *Save {
	return &Save{Ops: []Op{{timestampKey, bigEndian(uint64(bound))}}, take: func(time.Time) { ts.oracle.Saved(bound) }}
}

func bigEndian(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }

func decodeBound(what string, value []byte) (uint64, error) {
	if len(value) != 8 {
		return 0, errors.Errorf("the persisted bound of %s has %d bytes, want 8", what, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
