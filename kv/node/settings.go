package node

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/kv/server/status"
)

// settings is the store's configuration, parts of which an administrator may change while the store runs.
//
// A change is checked as a whole, then written to a file in the data directory, then passed to the parts of
// the store, which cannot reject it. So a change takes effect completely, also after a restart, or not at
// all.
type settings struct {
	now  atomic.Pointer[config.Config]
	mu   sync.Mutex // held during a change
	file string     // where changes are kept; empty for a store without a directory
	// given is the configuration from the file and the flags; changes override it.
	given   config.Config
	changes config.Changes
	ended   bool
}

// settingsFile is a file in the data directory with the settings that were changed while the store ran.
const settingsFile = "SETTINGS"

// cacheKey is the size of a cache that only the engine pebble can change while it runs.
const cacheKey = "storage.block-cache.capacity"

// loadSettings applies the changes of earlier runs to the given configuration.
func (n *Node) loadSettings(given *config.Config) error {
	s := &n.settings
	s.given, s.changes = *given, config.Changes{}
	now := s.given
	if given.Storage.Engine != config.EngineMem && !n.engines.callerOwned {
		s.file = filepath.Join(given.Storage.DataDir, settingsFile)
		next, err := n.readChanges()
		if err != nil {
			return errors.Annotatef(err, "%s has the settings that were changed while the store ran; correct it, "+
				"or remove it to return to the configuration file", s.file)
		}
		now = *next
	}
	if len(s.changes) > 0 {
		differences, err := config.Differences(&now, given)
		if err != nil {
			return err
		}
		n.logger.Warn("settings that were changed while the store ran precede the configuration file and the flags",
			zap.String("file", s.file), zap.String("settings", differences))
		n.setLogLevel(now.Log.Level)
	}
	now.DivideMemory()
	n.cfg = &now
	s.now.Store(&now)
	return nil
}

// readChanges returns the given configuration with the saved changes over it. It ignores keys that this build
// cannot change while a store runs, because the store must also start after a return to an earlier release.
func (n *Node) readChanges() (*config.Config, error) {
	s := &n.settings
	changes, err := config.ReadChanges(s.file)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(changes, func(key, _ string) bool {
		err := config.CheckOnline(key)
		if err != nil {
			n.logger.Warn("a changed setting is ignored", zap.String("file", s.file), zap.Error(err))
		}
		return err != nil
	})
	if s.changes = changes; len(changes) == 0 {
		return &s.given, nil
	}
	return s.given.With(changes)
}

// config returns the present configuration. n.cfg is the configuration at the start.
func (n *Node) config() *config.Config {
	if now := n.settings.now.Load(); now != nil {
		return now
	}
	return n.cfg
}

// changeConfig changes keys of the configuration. A nil value returns a key to its value in the configuration
// file and the flags. If one key cannot be changed, none is.
func (n *Node) changeConfig(values map[string]*string) error {
	s := &n.settings
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return &status.FailedError{Cause: errors.New("the store is stopping")}
	}
	if _, asked := values[cacheKey]; asked && s.given.Storage.Engine != config.EnginePebble {
		return errors.Errorf("%s takes a restart with storage.engine = %q", cacheKey, s.given.Storage.Engine)
	}
	changes := maps.Clone(s.changes)
	for key, value := range values { // order-free
		if err := config.CheckOnline(key); err != nil {
			return err
		}
		delete(changes, key)
		if value != nil {
			changes[key] = *value
		}
	}
	next, err := s.given.With(changes)
	if err != nil {
		return err
	}
	if s.file != "" {
		if err := config.WriteChanges(s.file, next, changes); err != nil {
			return &status.FailedError{Cause: errors.Annotate(err, "nothing is changed, because the change cannot be kept")}
		}
	}
	s.changes = changes
	_, level := values["log.level"]
	return n.takeOver(next, level)
}

// Reload applies what has changed in the configuration file since the start or the last Reload. Settings that
// were changed while the store ran precede the file, as at a start. Keys that need a restart are logged.
// A memory-usage-limit of 0 stands for the present one.
func (n *Node) Reload(read *config.Config) error {
	s := &n.settings
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return errors.New("the store is stopping")
	}
	items, err := config.Items(read)
	if err != nil {
		return err
	}
	file := config.Changes{}
	for _, item := range items {
		if config.Online(item.Key) && (item.Key != cacheKey || s.given.Storage.Engine == config.EnginePebble) {
			file[item.Key] = fmt.Sprint(item.Value)
		}
	}
	given, err := s.given.With(file)
	var next *config.Config
	if err == nil {
		next, err = given.With(s.changes)
	}
	if err != nil {
		return errors.Annotate(err, "no setting is changed, because together with those that were changed while the store ran, "+
			"or that take a restart, they would be invalid")
	}
	read.MemoryUsageLimit = cmp.Or(read.MemoryUsageLimit, given.MemoryUsageLimit)
	later, err := config.Differences(read, given)
	if err != nil {
		return err
	}
	if later != "" {
		n.logger.Warn("settings in the configuration file take a restart", zap.String("settings", later))
	}
	level := given.Log.Level != s.given.Log.Level
	s.given = *given
	return n.takeOver(next, level)
}

// ResizeMemory fits memory-usage-limit, the cache and the limit of the Go runtime to a size. The store must
// be alone in its process. Queues and memtables keep their sizes until the next start.
func (n *Node) ResizeMemory(size config.Size) error {
	s := &n.settings
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return nil
	}
	given := s.given
	given.FitMemory(size)
	next, err := given.With(s.changes)
	if err != nil {
		return err
	}
	s.given = given
	debug.SetMemoryLimit(int64(given.MemoryUsageLimit))
	err = n.takeOver(next, false)
	n.memory.limit.Store(memoryLimit(next))
	return err
}

// takeOver passes a valid configuration to the parts of the store. If level is false, it does not change the
// log level, which may have been set at /log-level.
func (n *Node) takeOver(next *config.Config, level bool) error {
	before := n.config()
	next.DivideMemoryAgain(before)
	n.settings.now.Store(next)
	n.apply(next, before)
	if level {
		n.setLogLevel(next.Log.Level)
	}
	to, err := config.Differences(next, before)
	if err != nil {
		return err
	}
	from, err := config.Differences(before, next)
	if from != "" || to != "" {
		n.logger.Info("settings are changed", zap.String("from", from), zap.String("to", to))
	}
	return err
}

// running has the settings that the parts of a running store can change.
type running struct {
	store     raftstore.Settings
	snapshots transport.SnapshotLimits
	split     config.Split
	capacity  config.Size // read for each report on the disk
	logLevel  string
	cache     config.Size
	slow      time.Duration
}

func runningOf(c *config.Config) running {
	return running{
		store: raftstore.NewSettings(c),
		snapshots: transport.SnapshotLimits{
			Sends: c.Server.ConcurrentSendSnaps, Receives: c.Server.ConcurrentRecvSnaps,
			BytesPerSec: int64(c.Server.SnapIOMaxBytesPerSec),
		},
		split: c.Split, capacity: c.Raftstore.Capacity, logLevel: c.Log.Level,
		cache: c.Storage.BlockCache.Capacity, slow: c.SlowLogThreshold.Duration,
	}
}

func (n *Node) apply(next, before *config.Config) {
	to, from := runningOf(next), runningOf(before)
	if to.store != from.store {
		n.store.Configure(to.store)
	}
	if to.snapshots != from.snapshots {
		n.transport.LimitSnapshots(to.snapshots)
	}
	if to.split != from.split {
		n.splitByLoad(&to.split)
	}
	if to.slow != from.slow {
		n.server.SetSlow(to.slow)
	}
	if to.cache != from.cache && len(n.engines.pebbles) > 0 {
		n.engines.pebbles[0].ResizeCache(int64(to.cache)) // the data engine's
		n.memory.limit.Store(memoryLimit(next))
	}
}

func (n *Node) setLogLevel(name string) {
	if n.logLevel == nil {
		return
	}
	if err := n.logLevel.Set(name); err != nil {
		n.logger.Warn("the log level stays", zap.Error(err)) // not reached: the configuration is valid
	}
}

// end rejects later changes, and waits for a change in progress.
func (s *settings) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
}
