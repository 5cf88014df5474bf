package tester

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// localCluster runs in the test's process. It has no slow links, no late answers of servers and
// no previous release.
type localCluster struct {
	*local.Cluster
	t      testing.TB
	owner  string
	stores int
	files  rpc.Files
}

// startTimeout limits the start and the end of a server on a very busy machine.
const startTimeout = 2 * time.Minute

// StartLocal is the Starter of a cluster in the test's process.
func StartLocal(t testing.TB, s Shape, logs string) Cluster {
	c := &localCluster{t: t, owner: logs, stores: s.Stores, files: s.Certificate(t)}
	o := local.Options{Stores: s.Stores, Dir: t.TempDir(), InMemory: true, HTTP: "127.0.0.1:0", Config: config.Default()}
	require.NoError(t, o.Config.Decode(s.StoreConfig()))
	if s.LateDisks != 0 {
		o.InMemory, o.NodeOptions = false, []node.Option{node.WithLogFS(lateDisk{longest: s.LateDisks.Duration()})}
	}
	if s.Cores != 0 {
		o.NodeOptions = append(o.NodeOptions, node.WithCores(s.Cores))
	}
	security := &o.Config.Security
	security.CAPath, security.CertPath, security.KeyPath = c.files.CA, c.files.Cert, c.files.Key
	o.Scheduler.Security, o.Scheduler.Schedule = c.files, schedule.DefaultConfig()
	o.Scheduler.Schedule.LowSpaceRatio, o.Scheduler.Schedule.HighSpaceRatio = 1, 1 // on a full disk too
	file, err := os.Create(filepath.Join(logs, "cluster.log"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = file.Close() })
	encoder := zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig())
	// An abandoned cluster loses its directory. Its fatal log messages must not end the test's process.
	options := []zap.Option{zap.WithFatalHook(zapcore.WriteThenGoexit), zap.ErrorOutput(zapcore.AddSync(io.Discard))}
	o.Logger = zap.New(zapcore.NewCore(encoder, zapcore.Lock(file), zap.InfoLevel), options...).Named
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	owned(c.owner, func() { c.Cluster, err = local.Start(ctx, o) })
	require.NoError(t, err)
	t.Cleanup(c.close)
	return c
}

// close abandons a cluster that hangs, so that later seeds can run.
func (c *localCluster) close() {
	closed := make(chan struct{})
	go func() {
		c.Close()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(either(c.t.Failed(), 5*time.Second, startTimeout)):
		c.t.Error("the cluster does not stop")
	}
}

func (c *localCluster) Access() Access { return NewAccess(c.PD(), c.HTTP(), c.files) }

func (c *localCluster) Disturb(e Event) (undo func()) {
	store := e.Target % c.stores
	if e.What == "stop" || e.What == "kill" || e.What == "cut" {
		_ = c.StopStore(store) // fails only for an unknown store
		return func() {
			owned(c.owner, func() { require.NoError(c.t, c.StartStore(c.t.Context(), store)) })
		}
	}
	var others []int
	for i := range c.stores {
		if i != store {
			others = append(others, i)
		}
	}
	_ = c.Partition(others)
	return c.Heal
}

// Interpret implements Cluster. It cannot kill a program in the test's process, so it closes the program's
// connection instead.
func (c *localCluster) Interpret(ctx context.Context, job Job, report func(Record), finished func()) error {
	job.Program.Close = max(job.Program.Close, job.Program.Kill)
	return Interpret(ctx, job, report, finished)
}

func (c *localCluster) Goroutines() string { return goroutinesOf(c.owner) }

func (c *localCluster) Err() error {
	select {
	case err := <-c.Fatal():
		return err
	default:
		return nil
	}
}
