package node

import (
	"time"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/log"
)

// options holds what the Options set, except what concerns the engines.
type options struct {
	wall      func() time.Time
	cores     int
	build     string
	logLevel  *log.Level  // nil when it cannot be changed
	recentLog *log.Recent // nil when the status server does not show it
	filter    func(*raft_serverpb.RaftMessage) bool
}

// Option configures a node.
type Option func(*Node)

// WithFilter makes the store drop the raft messages to and from other stores for which pass returns false. It
// is for tests.
func WithFilter(pass func(*raft_serverpb.RaftMessage) bool) Option {
	return func(n *Node) { n.filter = pass }
}

// WithEngines makes the node use the caller's engines. The caller closes them after the node.
func WithEngines(log, state engine.Engine) Option {
	return func(n *Node) { n.engines.raftEngine, n.engines.dataEngine, n.engines.callerOwned = log, state, true }
}

// WithLogFS sets the file system for a raft log in segments. It is for tests.
func WithLogFS(fs segmentlog.FS) Option { return func(n *Node) { n.engines.logFS = fs } }

// WithRest sets a function that is called with true when almost nothing is written to an engine any more,
// before the engine returns memory, and with false when that ends. It must not block.
func WithRest(rest func(resting bool)) Option { return func(n *Node) { n.engines.onRest = rest } }

// WithLogLevel lets the status server show and change the process's log level.
func WithLogLevel(level *log.Level) Option { return func(n *Node) { n.logLevel = level } }

// WithRecentLog lets the status server show the end of the process's log.
func WithRecentLog(r *log.Recent) Option { return func(n *Node) { n.recentLog = r } }

// WithBuild sets the commit of the build. Descriptions of the cluster's stores show it.
func WithBuild(commit string) Option { return func(n *Node) { n.build = commit } }

// Opener opens an engine of a library that this package does not know. The returned usage function reports
// its bytes on disk.
type Opener func(dir string, cacheBytes int64, cfg *config.Config, logger *zap.Logger,
	onFatal func(error)) (e engine.Engine, usage func() uint64, err error)

// WithEngine adds an engine library that storage.engine can select by this name.
func WithEngine(name string, open Opener) Option {
	return func(n *Node) {
		if n.engines.openers == nil {
			n.engines.openers = make(map[string]Opener)
		}
		n.engines.openers[name] = open
	}
}

// WithWall sets the clock that decides which values have expired. The default is the machine's clock.
// A value is deleted from disk only when it has also expired by the scheduler's clock.
func WithWall(wall func() time.Time) Option { return func(n *Node) { n.wall = wall } }

// WithCores sets the number of cores that the process may use, if it differs from GOMAXPROCS.
func WithCores(cores int) Option { return func(n *Node) { n.cores = cores } }
