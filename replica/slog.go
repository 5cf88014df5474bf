package replica

import (
	"context"
	"log/slog" //nolint:depguard // the user's program passes its logger
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/shoal-kv/shoal/log"
)

// newLogger returns the zap logger for the host and its raftstore. It writes to the user's logger if there is
// one.
func newLogger(to *slog.Logger) (*zap.Logger, error) {
	if to != nil {
		return zap.New(&slogCore{to: to.Handler()}), nil
	}
	logs := log.Default()
	logs.Level = "warn"
	logger, err := log.New(logs)
	if err != nil {
		return nil, err
	}
	return logger.Logger, nil
}

// slogCore passes log entries to a slog.Handler.
type slogCore struct{ to slog.Handler }

func levelOf(l zapcore.Level) slog.Level { return slog.Level(4 * l) } // both count from info

func (c *slogCore) Enabled(l zapcore.Level) bool {
	return c.to.Enabled(context.Background(), levelOf(l))
}

func (c *slogCore) With(fields []zapcore.Field) zapcore.Core {
	return &slogCore{c.to.WithAttrs(attributes(fields))}
}

func (c *slogCore) Check(e zapcore.Entry, to *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(e.Level) {
		return to.AddCore(e, c)
	}
	return to
}

func (c *slogCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	r := slog.NewRecord(e.Time, levelOf(e.Level), e.Message, 0)
	r.AddAttrs(attributes(fields)...)
	return c.to.Handle(context.Background(), r)
}

func (c *slogCore) Sync() error { return nil }

func attributes(fields []zapcore.Field) (all []slog.Attr) {
	for _, f := range fields {
		one := zapcore.NewMapObjectEncoder()
		f.AddTo(one)
		for name, value := range one.Fields { // order-free: nearly always one
			if d, ok := value.(time.Duration); ok {
				value = d.String()
			}
			all = append(all, slog.Any(name, value))
		}
	}
	return all
}
