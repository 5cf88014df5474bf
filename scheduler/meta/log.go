package meta

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// quietCore forwards those messages of etcd that concern administrators: warnings and errors, without those
// that occur at every start and stop of an embedded etcd. etcd's informational messages appear only at level
// debug.
type quietCore struct {
	zapcore.Core
	// sampled drops repetitions. A slow etcd warns of each request, and would load its slow disk even more.
	sampled zapcore.Core
	closing *atomic.Bool
}

// Above level debug, one message appears at most repeats times in each repeatsWithin.
const repeats, repeatsWithin = 5, 10 * time.Second

func quiet(log *zap.Logger, closing *atomic.Bool) *zap.Logger {
	return log.Named("etcd").WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core {
		return &quietCore{Core: c, sampled: zapcore.NewSamplerWithOptions(c, repeatsWithin, repeats, 0), closing: closing}
	}))
}

// Enabled implements zapcore.LevelEnabler.
func (q *quietCore) Enabled(level zapcore.Level) bool {
	if level < zapcore.WarnLevel && (level < zapcore.InfoLevel || !q.Core.Enabled(zapcore.DebugLevel)) {
		return false
	}
	return q.Core.Enabled(level)
}

// With implements zapcore.Core.
func (q *quietCore) With(fields []zapcore.Field) zapcore.Core {
	return &quietCore{Core: q.Core.With(fields), sampled: q.sampled.With(fields), closing: q.closing}
}

// Check implements zapcore.Core.
func (q *quietCore) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !q.Enabled(e.Level) || (e.Level < zapcore.DPanicLevel && (q.closing.Load() || isRoutine(e.Message))) {
		return checked
	}
	if q.Core.Enabled(zapcore.DebugLevel) {
		return q.Core.Check(e, checked)
	}
	return q.sampled.Check(e, checked)
}

// isRoutine matches warnings about our intended use of etcd, about a storage version that etcd reads before
// it has written it, and about a new member that does not have all data yet.
func isRoutine(message string) bool {
	switch message {
	case "Running http and grpc server on single port. This is not recommended for production.",
		"exceeded recommended request limit",
		"check file permission",
		"simple token is not cryptographically signed",
		"Failed to detect schema version",
		"failed to update storage version",
		"quota exceeds the maximum value", // it includes the scheduler's own reserve
		"rejecting promote learner: learner is not ready":
		return true
	}
	return false
}
