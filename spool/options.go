package spool

import (
	"context"
	"time"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/spool/internal/machine"
)

// Options configure a spool. Only Dir and Connect are required.
type Options struct {
	// Dir is the directory of the queue. It must exist, and only one spool may use it.
	Dir string
	// Connect opens a client of the cluster. The spool calls it until it succeeds, and closes the client.
	// It calls it again while another cluster answers at the addresses, until that has restored the former one.
	// While its error has the cause ErrDenied, the spool keeps no rows.
	Connect func(ctx context.Context) (*txnkv.Client, error)
	// Keyspace names the keyspace that Connect opens, if any. Open fails while rows wait for another one.
	Keyspace string

	// Encryption configures the encryption of kept rows and of losers; it is off if zero.
	Encryption encryption.Config

	// MaxSize is the maximum size of the queue in bytes.
	MaxSize int64
	// MaxAge is the time after which a kept row is a loser.
	MaxAge time.Duration
	// RetryInterval is the pause after a region's first failure. It doubles with each further one, up to
	// RetryMaxInterval.
	RetryInterval, RetryMaxInterval time.Duration
	// RetryRateLimit is the number of bytes that are handed over per second; 0 means no limit.
	RetryRateLimit int64
	// BatchSize is the number of bytes of one transaction that hands over rows.
	BatchSize int64
	// RetryConcurrency is the number of these transactions at the same time.
	RetryConcurrency int
	// WriteTimeout is how long a write waits for its commit.
	WriteTimeout time.Duration
	// LoseOlder makes losers of all rows that were accepted before gc's safe point. By default such a row is
	// written, unless gc may have removed a later deletion of its key.
	LoseOlder bool
	// keys are the data keys that Open has unlocked; nil without any.
	keys *encryption.Keys

	Logger   *zap.Logger
	Registry prometheus.Registerer
}

// Defaults returns the default settings, without Dir and Connect.
func Defaults() Options {
	return Options{
		MaxSize: 10 << 30, MaxAge: 168 * time.Hour,
		RetryInterval: time.Second, RetryMaxInterval: 200 * time.Second,
		BatchSize: 512_000, RetryConcurrency: 20,
		WriteTimeout: 10 * time.Second,
	}
}

// check returns an error for the settings with which no kept row would reach the cluster.
func (o *Options) check() error {
	for _, setting := range []struct {
		name  string
		value int64
	}{
		{"MaxSize", o.MaxSize},
		{"MaxAge", int64(o.MaxAge)},
		{"BatchSize", o.BatchSize},
		{"RetryConcurrency", int64(o.RetryConcurrency)},
		{"WriteTimeout", int64(o.WriteTimeout)},
	} {
		if setting.value < 0 {
			return errors.Errorf("spool.Options.%s is negative; it must be above 0, or 0 for the default", setting.name)
		}
	}
	return nil
}

// complete replaces missing settings by the defaults.
func (o *Options) complete() {
	d := Defaults()
	orElse(&o.MaxSize, d.MaxSize)
	orElse(&o.MaxAge, d.MaxAge)
	orElse(&o.RetryInterval, d.RetryInterval)
	orElse(&o.RetryMaxInterval, d.RetryMaxInterval)
	orElse(&o.BatchSize, d.BatchSize)
	orElse(&o.RetryConcurrency, d.RetryConcurrency)
	orElse(&o.WriteTimeout, d.WriteTimeout)
	const century = 100 * 365 * 24 * time.Hour // the end of a much longer pause overflows, and lies in the past
	o.RetryInterval, o.RetryMaxInterval = min(o.RetryInterval, century), min(o.RetryMaxInterval, century)
	o.BatchSize = min(o.BatchSize, 1<<40) // fill multiplies it
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	if o.Registry == nil {
		o.Registry = prometheus.NewRegistry()
	}
}

func orElse[T comparable](value *T, otherwise T) {
	var zero T
	if *value == zero {
		*value = otherwise
	}
}

// batchRows limits the rows of a transaction that hands over rows. Its duration depends more on their number
// than on their size, and it must end within WriteTimeout on a slow link too.
const batchRows = 1000

func (o *Options) limits() machine.Limits {
	return machine.Limits{
		BatchSize: int(o.BatchSize), BatchRows: batchRows, Concurrency: o.RetryConcurrency,
		FirstPause: o.RetryInterval, LongestPause: max(o.RetryInterval, o.RetryMaxInterval),
	}
}
