package node

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// The directories of the two engines, in the data directory; raft_log.go describes when the first one exists.
const (
	logDir   = "raft"
	stateDir = "kv"
)

// logCacheBytes is enough for a raft log, which is read at its end.
const logCacheBytes = 8 << 20

func (n *Node) openEngines() error {
	cfg := &n.cfg.Storage
	if cfg.Engine == config.EngineMem && !n.borrowed {
		n.raftEngine, n.dataEngine = memdb.New(), memdb.New()
	}
	if n.raftEngine != nil {
		n.raftLog = logstore.New(n.raftEngine)
		return nil
	}
	if err := keepEngine(cfg.DataDir, cfg.Engine, n.logger); err != nil {
		return err
	}
	open := engineOpener(n.openPebble)
	if cfg.Engine != config.EnginePebble {
		open = n.openOther
	}
	raftLog, state := n.cfg.MemTables()
	var err error
	if n.dataEngine, err = open(stateDir, int64(cfg.BlockCache.Capacity), state); err != nil {
		return err
	}
	return n.openLog(open, raftLog)
}

// closeEngines closes the engines that the node opened itself.
func (n *Node) closeEngines() {
	if n.borrowed {
		return
	}
	if err := n.closeLog(); err != nil {
		n.logger.Error("cannot close the raft log", zap.Error(err))
	}
	if n.dataEngine == nil {
		return
	}
	if err := n.dataEngine.Close(); err != nil {
		n.logger.Error("cannot close the data engine", zap.Error(err))
	}
}

// hasData reports whether the directory holds a store's data.
func hasData(dataDir string) bool { return engineIn(filepath.Join(dataDir, stateDir)) != "" }

// engineOpener opens the engine in a directory of the data directory.
type engineOpener func(name string, cacheBytes int64, memTable config.Size) (engine.Engine, error)

func (n *Node) openPebble(name string, cacheBytes int64, memTable config.Size) (engine.Engine, error) {
	dir := filepath.Join(n.cfg.Storage.DataDir, name)
	db, err := pebbledb.Open(pebbledb.Options{
		Dir: dir, BlockCacheBytes: cacheBytes, Logger: n.logger.Named(name), OnFatal: n.fault.report,
		MemTableBytes: int(memTable), MaxMemTables: config.MaxMemTables,
		OnRest: n.rest, MakeRoom: n.reserve.MakeRoom,
		MayCompact:   func() bool { return n.reserve.MayCompact(n.full.flushes.Load()) },
		MayReclaim:   func() bool { return n.reserve.MayReclaim(n.full.flushes.Load()) },
		NoBlobFiles:  !n.cfg.Storage.SeparateLargeValues,
		SeldomSynced: name == stateDir, ShortLived: name == logDir,
		SurviveDamage: name == stateDir, OnDamage: n.damage.tell, // raft needs its whole log
	})
	if err != nil {
		return nil, errors.Annotatef(err, "cannot open the %s engine in %s", name, dir)
	}
	n.pebbles = append(n.pebbles, namedEngine{name, db})
	return db, nil
}

// opener returns the function that opens the configured engine, if that is not pebble.
func (n *Node) opener() (Opener, error) {
	name := n.cfg.Storage.Engine
	if n.openers[name] == nil && name != config.EnginePebble {
		return nil, errors.Errorf("storage.engine is %q, which this program does not have; "+
			"the released program has it, and so has what make builds from the source", name)
	}
	return n.openers[name], nil
}

func (n *Node) openOther(name string, cacheBytes int64, _ config.Size) (engine.Engine, error) {
	open, err := n.opener()
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(n.cfg.Storage.DataDir, name)
	e, usage, err := open(dir, cacheBytes, n.cfg, n.logger.Named(name), n.fault.report)
	if err != nil {
		return nil, errors.Annotatef(err, "cannot open the %s engine in %s", name, dir)
	}
	n.usage = append(n.usage, usage)
	return e, nil
}

// engineFile names the engine that created the data directory. It is missing in directories of the first
// releases. Later releases could leave it empty when the power failed soon after the first start.
const engineFile = "ENGINE"

// keepEngine refuses to open a directory with an engine that did not create it. The other engine would find
// no data, and the store would start as a new one.
func keepEngine(dataDir, name string, logger *zap.Logger) error {
	path := filepath.Join(dataDir, engineFile)
	said, err := readEngine(path)
	if err != nil {
		return err
	}
	made := creator(dataDir, name, said)
	if made != said {
		if said != "" {
			logger.Warn("the file that names the engine is damaged and will be written again",
				zap.String("file", path), zap.String("content", said), zap.String("engine", made))
		}
		if err = files.MakeDir(dataDir, 0o755); err == nil {
			err = files.Write(path, []byte(made+"\n"), 0o600)
		}
		if err != nil {
			return errors.Annotate(err, "cannot write down the engine")
		}
	}
	return sameEngine(dataDir, name, made)
}

// readEngine returns the content of engineFile, "" if there is none.
func readEngine(path string) (string, error) {
	text, err := os.ReadFile(path)
	if err != nil && !os.IsNotExist(err) {
		return "", errors.Annotate(err, "cannot read which engine this is")
	}
	return strings.TrimSpace(string(text)), nil
}

// creator returns the name of the engine that created the data, or name if there is no data yet. said is the
// content of engineFile.
func creator(dataDir, name, said string) string {
	if said == name || said == config.EnginePebble || said == config.EngineBadger {
		return said
	}
	return cmp.Or(engineOfData(dataDir), name)
}

func sameEngine(dataDir, name, made string) error {
	if made == name {
		return nil
	}
	return errors.Errorf("storage.engine is %q, but the data in %s was made with %q: set storage.engine = %q. "+
		"To change the engine, start another store with a directory of its own, "+
		"and then take this one out with `shoal ctl store delete`",
		name, dataDir, made, made)
}

// engineOfData returns the name of the engine that created the data files, or an empty string if there are
// none.
func engineOfData(dataDir string) string {
	return cmp.Or(engineIn(filepath.Join(dataDir, stateDir)), engineIn(filepath.Join(dataDir, logDir)))
}

// engineIn is engineOfData for the directory of one engine.
func engineIn(dir string) string {
	entries, _ := os.ReadDir(dir) // the engine reports what cannot be read
	for _, e := range entries {
		switch name := e.Name(); {
		case strings.HasPrefix(name, "MANIFEST-"), strings.HasPrefix(name, "marker.manifest."):
			return config.EnginePebble
		case name == "MANIFEST", strings.HasSuffix(name, ".vlog"):
			return config.EngineBadger
		}
	}
	return ""
}
