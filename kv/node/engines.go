package node

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/node/space"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/kv/readers"
	"github.com/shoal-kv/shoal/rpc"
)

// The directories of the two engines, in the data directory; raft_log.go describes when the first one exists.
const (
	logDir   = "raft"
	stateDir = "kv"
)

// logCacheBytes is enough for a raft log, which is read at its end.
const logCacheBytes = 8 << 20

// engines are the data engine and the raft log of a store.
type engines struct {
	cfg    *config.Config // of the start
	logger *zap.Logger
	space  *diskSpace
	cores  int

	// The options of the node set these.
	openers     map[string]Opener
	logFS       segmentlog.FS      // nil for the operating system's
	onRest      func(resting bool) // may be nil
	callerOwned bool               // the engines are those of WithEngines, which the caller closes

	raftLog    logstore.Log
	raftEngine engine.Engine // contains raftLog; nil if the log is in segments
	dataEngine engine.Engine
	pebbles    []namedEngine   // the data engine and raftEngine; empty with another engine library
	diskBytes  []func() uint64 // for engines of another library
	readers    readers.Pool    // of the data engine
	atRest     atRest
	damage     damageReports
	fault      engineFault
	compacting sync.Mutex // held while an administrator compacts the store
}

// namedEngine is an engine with the name of its directory.
type namedEngine struct {
	name string
	pebbleEngine
}

// pebbleEngine is what a node needs of a *pebbledb.DB. With that type in a field, the compiler would
// instantiate Pebble's generic types again in each package that uses a Node.
type pebbleEngine interface {
	Compact(context.Context) error
	CompactionTime() time.Duration
	Flush() error
	Metrics() pebbledb.Metrics
	ResizeCache(bytes int64)
	SetFull(full bool)
	SetRoomy(roomy bool)
}

func (e *engines) open() error {
	cfg := &e.cfg.Storage
	if cfg.Engine == config.EngineMem && !e.callerOwned {
		e.raftEngine, e.dataEngine = memdb.New(), memdb.New()
	}
	if e.raftEngine != nil {
		e.raftLog = logstore.New(e.raftEngine)
		return nil
	}
	if err := e.applyEncryption(); err != nil {
		return err
	}
	if err := keepEngine(cfg.DataDir, cfg.Engine, e.logger); err != nil {
		return err
	}
	open := engineOpener(e.openPebble)
	if cfg.Engine != config.EnginePebble {
		open = e.openOther
	}
	raftLog, state := e.cfg.MemTables()
	var err error
	if e.dataEngine, err = open(stateDir, int64(cfg.BlockCache.Capacity), state); err != nil {
		return err
	}
	return e.openLog(open, raftLog)
}

// close closes the engines, unless the caller owns them.
func (e *engines) close() {
	if e.callerOwned {
		return
	}
	if err := e.closeLog(); err != nil {
		e.logger.Error("cannot close the raft log", zap.Error(err))
	}
	if e.dataEngine == nil {
		return
	}
	if err := e.dataEngine.Close(); err != nil {
		e.logger.Error("cannot close the data engine", zap.Error(err))
	}
}

// hasData reports whether the directory holds a store's data.
func hasData(dataDir string) bool { return engineIn(filepath.Join(dataDir, stateDir)) != "" }

// engineOpener opens the engine in a directory of the data directory.
type engineOpener func(name string, cacheBytes int64, memTable config.Size) (engine.Engine, error)

func (e *engines) openPebble(name string, cacheBytes int64, memTable config.Size) (engine.Engine, error) {
	dir := filepath.Join(e.cfg.Storage.DataDir, name)
	if err := files.MakePrivateDir(dir); err != nil {
		return nil, errors.WithStack(err)
	}
	opts := pebbledb.Options{
		Dir: dir, BlockCacheBytes: cacheBytes, Logger: e.logger.Named(name), OnFatal: e.fault.report,
		MemTableBytes: int(memTable), MaxMemTables: config.MaxMemTables, Cores: e.cores,
		OnRest: e.onRest, MakeRoom: e.space.reserve.MakeRoom,
		MayCompact:   func() bool { return e.space.reserve.MayCompact(e.space.flushes.Load()) },
		MayReclaim:   func() bool { return e.space.reserve.MayReclaim(e.space.flushes.Load()) },
		NoBlobFiles:  !e.cfg.Storage.SeparateLargeValues,
		SeldomSynced: name == stateDir, ShortLived: name == logDir,
		SurviveDamage: name == stateDir, OnDamage: e.damage.tell, // raft needs its whole log
	}
	if name == stateDir {
		opts.NewestCacheBytes, opts.FileReads = int(e.cfg.NewestCache()), &e.readers
		opts.DeferredBytes = int(memTable / 4)
		// A terabyte has about ten thousand tables, and to open one costs several reads in a row. Connections
		// may take half of the descriptors.
		opts.MaxOpenFiles = min(max(rpc.OpenFiles()/4, 1000), 100_000)
	}
	if fs := e.encryptedFS(name); fs != nil {
		opts.FS = fs
	}
	db, err := pebbledb.Open(opts)
	if err != nil {
		return nil, errors.Annotatef(err, "cannot open the %s engine in %s", name, dir)
	}
	e.pebbles = append(e.pebbles, namedEngine{name, db})
	return db, nil
}

// opener returns the function that opens the configured engine, if that is not pebble.
func (e *engines) opener() (Opener, error) {
	name := e.cfg.Storage.Engine
	if e.openers[name] == nil && name != config.EnginePebble {
		return nil, errors.Errorf("storage.engine is %q, which this program does not have; "+
			"the released program has it, and so has what make builds from the source", name)
	}
	return e.openers[name], nil
}

func (e *engines) openOther(name string, cacheBytes int64, _ config.Size) (engine.Engine, error) {
	open, err := e.opener()
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(e.cfg.Storage.DataDir, name)
	if err := files.MakePrivateDir(dir); err != nil {
		return nil, errors.WithStack(err)
	}
	db, usage, err := open(dir, cacheBytes, e.cfg, e.logger.Named(name), e.fault.report)
	if err != nil {
		return nil, errors.Annotatef(err, "cannot open the %s engine in %s", name, dir)
	}
	e.diskBytes = append(e.diskBytes, usage)
	return db, nil
}

// directory returns what the store records about itself in its engines.
func (e *engines) directory() datadir.Directory {
	return datadir.Directory{RaftLog: e.raftLog, DataEngine: e.dataEngine}
}

// pebbleBytes returns the size of the data in the pebble engines, with garbage.
func (e *engines) pebbleBytes() (size uint64) {
	for _, db := range e.pebbles {
		m := db.Metrics()
		size += m.TableBytes + m.UnflushedBytes
	}
	return size
}

// forget drops closed engines, and their failure, before they are opened again.
func (e *engines) forget() {
	e.dataEngine, e.pebbles, e.diskBytes = nil, nil, nil
	e.fault.forget()
}

// onDisk reports whether the store keeps its data in its data directory.
func (e *engines) onDisk() bool { return !e.callerOwned && e.cfg.Storage.Engine != config.EngineMem }

// use returns what the engines take of the disk. limit is the store's capacity, or 0 for the whole disk.
func (e *engines) use(limit uint64) space.Use {
	use := space.Use{Limit: limit}
	for _, db := range e.pebbles {
		m := db.Metrics()
		use.Used += m.TableBytes + m.UnflushedBytes
		use.Flushes += m.UnflushedBytes
		use.Pending += m.PendingBytes
	}
	if log, ok := e.raftLog.(*segmentlog.Log); ok {
		m := log.Metrics()
		use.Used += m.DiskBytes
		use.Flushes += m.NextBytes
		use.Pending += m.NextBytes
	}
	if limit > 0 { // otherwise the disk's free space shows them
		use.Used += e.waitingTables()
	}
	for _, more := range e.diskBytes {
		use.Used += more()
	}
	return use
}

// waitingTables returns the size of the tables that are not ingested yet.
func (e *engines) waitingTables() (size uint64) {
	if loads, ok := e.dataEngine.(engine.Importer); ok {
		tables, _ := loads.Tables() // other parts report a disk that fails
		for _, t := range tables {
			size += t.Size
		}
	}
	return size
}

// setFull tells the engines whether the disk is full.
func (e *engines) setFull(full bool) {
	for _, db := range e.pebbles {
		db.SetFull(full)
	}
	if log, ok := e.raftLog.(*segmentlog.Log); ok {
		log.SetFull(full)
	}
}
