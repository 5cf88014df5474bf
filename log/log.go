// Package log (internal) creates the structured logger of a process. The process creates it once at its start
// and passes it on; there is no global logger.
//
// A line has the format that TiKV's tools expect,
//
//	[2006/01/02 15:04:05.000 -07:00] [INFO] [file.go:1] ["message"] [key=value]
//
// or is a JSON object if Config.Format is json. Lines go to standard error or to a file. The file is rotated
// by size; Reopen closes it, for administrators who rotate files with other tools. Errors have a stack trace
// only while the level is debug: the message alone must explain the error. The level can change while the
// process runs (level.go). The latest lines also remain in memory, for bug reports (recent.go). A
// destination that blocks or fails stops no caller (queue.go).
//
// The encoder is pingcap/log's, the core zap's, the rotation lumberjack's. This package connects them and
// closes the file.
package log

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/pingcap/errors"
	textlog "github.com/pingcap/log"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/shoal-kv/shoal/internal/files"
)

// Config configures the log: its level, its form and its file.
type Config struct {
	// Level is debug, info, warn, error or fatal (-L).
	Level string `toml:"level"`
	// Format is text, or json for one object a line.
	Format string `toml:"format"`
	File   File   `toml:"file"`
}

// File is a log file and its rotation.
type File struct {
	// Filename is the log file (-f). Empty means standard error.
	Filename string `toml:"filename"`
	// MaxSize is the size in MB at which a new file is started.
	MaxSize int `toml:"max-size"`
	// MaxDays is the number of days for which old files are kept. 0 means no limit.
	MaxDays int `toml:"max-days"`
	// MaxBackups is the number of old files that are kept. 0 means all.
	MaxBackups int `toml:"max-backups"`
}

// Default logs text to standard error, from level info on.
func Default() Config { return Config{Level: "info", Format: "text", File: File{MaxSize: 300}} }

// Limits of Config.
const (
	maxFileSize = 4096 // MB; file systems without support for large files allow this size
	maxCount    = 1 << 20
)

// Validate returns an error for an invalid configuration, with key, value and limit.
func (c *Config) Validate() error {
	if _, err := ParseLevel(c.Level); err != nil {
		return errors.Annotate(err, "log.level")
	}
	if c.Format != "text" && c.Format != "json" {
		return errors.Errorf("log.format is %q; it must be text or json", c.Format)
	}
	for _, f := range []struct {
		key         string
		value       int
		least, most int
	}{
		{"max-size", c.File.MaxSize, 1, maxFileSize},
		{"max-days", c.File.MaxDays, 0, maxCount},
		{"max-backups", c.File.MaxBackups, 0, maxCount},
	} {
		if f.value < f.least || f.value > f.most {
			return errors.Errorf("log.file.%s is %d; it must be between %d and %d", f.key, f.value, f.least, f.most)
		}
	}
	return nil
}

// CheckFile returns an error if New could not write the log file. It leaves no file behind.
func (c *Config) CheckFile() error {
	name := c.File.Filename
	if name == "" {
		return nil
	}
	return errors.Annotatef(checkWritable(name), "log.file.filename %q", name)
}

// checkWritable opens a file for writing, or else tries to create one in the nearest directory that exists.
func checkWritable(name string) error {
	if err := files.CheckPath(name); err != nil {
		return err
	}
	f, err := os.OpenFile(name, os.O_APPEND|os.O_WRONLY, 0)
	for dir := name; os.IsNotExist(err) && dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		if _, err = os.Stat(dir); err == nil {
			if f, err = os.CreateTemp(dir, ".shoal-check-"); err != nil {
				return err
			}
			_ = f.Close() // nothing was written
			return os.Remove(f.Name())
		}
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// Logger is a logger with its level, its latest lines and its file.
type Logger struct {
	*zap.Logger
	// Level can change while the process runs.
	Level *Level
	// Recent contains the latest lines.
	Recent *Recent
	queue  *queue
	file   io.Closer // nil if logs go to standard error
}

// New creates a logger. It creates the log file's directory and fails if the file cannot be written, so that
// no line is silently lost later.
func New(c Config) (*Logger, error) { return NewRedacted(c, ShowData) }

// NewRedacted is New for a log that hides or marks users' data.
func NewRedacted(c Config, r Redaction) (*Logger, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	recent := new(Recent)
	if c.File.Filename == "" {
		return newLogger(c, r.over(os.Stderr), recent, nil)
	}
	if err := probe(c.File.Filename); err != nil {
		return nil, errors.Annotatef(err, "log.file.filename %q", c.File.Filename)
	}
	recent.continueFrom(c.File.Filename)
	file := c.File.rotating()
	l, err := newLogger(c, r.over(file), recent, file)
	if err == nil {
		l.queue.failed = complaint(os.Stderr, c.File.Filename)
	}
	return l, err
}

// complaint returns a function that reports why the log file cannot be written.
func complaint(to io.Writer, file string) func(error) {
	return func(err error) {
		_, _ = fmt.Fprintf(to, "the log file %s cannot be written, so lines are dropped until it can: %v\n", file, err)
	}
}

func newLogger(c Config, w io.Writer, recent *Recent, file io.Closer) (*Logger, error) {
	level, err := ParseLevel(c.Level)
	if err != nil {
		return nil, err
	}
	threshold := zap.NewAtomicLevelAt(level)
	q := &queue{to: w}
	recent.queue = q
	out := zapcore.NewMultiWriteSyncer(zapcore.AddSync(recent), q)
	terse, err := textlog.NewTextEncoder(&textlog.Config{Format: c.Format, DisableErrorVerbose: true})
	if err != nil {
		return nil, errors.Trace(err)
	}
	verbose, err := textlog.NewTextEncoder(&textlog.Config{Format: c.Format})
	if err != nil {
		return nil, errors.Trace(err)
	}
	q.notice = func(dropped uint64) []byte {
		line, err := terse.EncodeEntry(zapcore.Entry{
			Level: zapcore.WarnLevel, Time: time.Now(), Message: "lines of this log are missing, because it blocked or failed",
		}, []zapcore.Field{zap.Uint64("dropped", dropped)})
		if err != nil {
			return nil
		}
		return line.Bytes()
	}
	core := &stackCore{
		Core:    textlog.NewTextCore(terse, out, threshold),
		verbose: textlog.NewTextCore(verbose, out, threshold),
	}
	logger := zap.New(core, zap.AddCaller(), zap.ErrorOutput(out))
	return &Logger{
		Logger: logger, Level: &Level{threshold: threshold, logger: logger}, Recent: recent, queue: q, file: file,
	}, nil
}

// probe creates the file and its directory.
func probe(name string) error {
	if err := files.CheckPath(name); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// HasFile reports whether logs go to a file.
func (l *Logger) HasFile() bool { return l.file != nil }

// Reopen closes the log file. The next line opens the configured name again, which is a new file if the old
// one was renamed. It does nothing for standard error.
func (l *Logger) Reopen() error {
	if l.file == nil {
		return nil
	}
	if err := l.queue.do(l.file.Close); err != nil {
		return errors.Annotate(err, "close the log file")
	}
	return nil
}

// Close waits a limited time for the lines in the queue, and closes the log file; a later line opens it
// again.
func (l *Logger) Close() error {
	if l.file == nil {
		return l.queue.Sync()
	}
	return l.Reopen()
}

// Metric returns the counter of dropped lines.
func (l *Logger) Metric() prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "shoal_log_dropped_lines_total",
		Help: "Lines of the process's log that were dropped, because their destination blocked or failed.",
	}, func() float64 { return float64(l.queue.dropped.Load()) })
}

// rotating returns the writer of the file.
func (f *File) rotating() *lumberjack.Logger {
	// More days overflow lumberjack's time.Duration, and it would then delete all old files.
	const mostDays = 100_000
	return &lumberjack.Logger{
		Filename: f.Filename, MaxSize: f.MaxSize, MaxAge: min(f.MaxDays, mostDays), MaxBackups: f.MaxBackups, LocalTime: true,
	}
}
