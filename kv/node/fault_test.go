package node

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/rpc"
)

// If an engine fails while the store is being assembled, the store stops nevertheless.
func TestEngineFaultBeforeTheStore(t *testing.T) {
	var f engineFault
	var heard []string
	early, late := errors.New("early"), errors.New("late")
	f.report(early)
	f.report(errors.New("what followed from it"))
	f.tell(func(err error) { heard = append(heard, err.Error()) })
	f.report(late)
	require.Equal(t, []string{"early", "late"}, heard)
}

// Engines report from their own goroutines, also while the store is being created. The race detector checks
// that the two share no unguarded data.
func TestEngineFaultWhileTheStoreIsMade(t *testing.T) {
	for range 100 {
		var f engineFault
		broken, heard := errors.New("broken"), make(chan error, 1)
		go f.report(broken)
		f.tell(func(err error) { heard <- err })
		require.Equal(t, broken, <-heard)
	}
}

// If the disk is full at the start, the engine that is being opened fails. When there is space again the
// store opens new engines, and the failure of the old ones does not end it.
func TestStoreOutlivesAFullDiskAtTheStart(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, stateDir), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(dir, stateDir, "MANIFEST"), nil, 0o600))
	full := true
	open := func(_ string, _ int64, _ *config.Config, _ *zap.Logger, onFatal func(error)) (engine.Engine, func() uint64,
		error,
	) {
		if full {
			full = false
			onFatal(syscall.ENOSPC)
			return nil, nil, syscall.ENOSPC
		}
		return memdb.New(), func() uint64 { return 0 }, nil
	}
	synctest.Test(t, func(t *testing.T) {
		cfg := config.Default()
		cfg.Storage.DataDir, cfg.Storage.Engine, cfg.Storage.ReserveSpace = dir, config.EngineBadger, 0
		n, err := newNode(cfg, zap.NewNop(), []Option{WithEngine(config.EngineBadger, open)})
		require.NoError(t, err)
		n.listener, err = rpc.Listen("127.0.0.1:0")
		require.NoError(t, err)
		addr := n.listener.Addr().String()
		go func() {
			time.Sleep(roomWait / 2) // virtual time
			_, err := net.Dial("tcp", addr)
			assert.ErrorIs(t, err, syscall.ECONNREFUSED, "a client must not wait for the store")
		}()
		require.NoError(t, n.openWithRoom(t.Context()))
		defer n.engines.close()
		require.Equal(t, addr, n.listener.Addr().String())
		require.NoError(t, n.listener.Close(), "it listens again")
		n.engines.fault.tell(func(err error) { t.Errorf("the store was ended: %v", err) })
	})
}
