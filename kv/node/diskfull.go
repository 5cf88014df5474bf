package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"
	"github.com/pingcap/kvproto/pkg/disk_usage"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/node/space"
	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/rpc"
)

// spaceTick is the interval between two checks of the disk's free space. The reserve must be several times as
// large as what a fast disk can write in this time.
const spaceTick = 250 * time.Millisecond

// spaceGlance is that interval while a store accepts data although little space is left. Its clients would
// otherwise fill a small reserve between two checks.
const spaceGlance = 25 * time.Millisecond

// spaceWatch reports to the store how full its disk is.
type spaceWatch struct {
	usage atomic.Int32 // the disk_usage.DiskUsage that the store received last
	// flushes is what the engines' flushes will write.
	flushes atomic.Uint64
	// urgent is the space for writes that free more than they take.
	urgent atomic.Uint64
	end    context.CancelFunc
	done   chan struct{}
}

// newReserve returns the reserve of the store's disk. It reserves nothing for engines in memory and for the
// caller's engines.
func (n *Node) newReserve() *space.Reserve {
	size := uint64(n.cfg.Storage.ReserveSpace)
	if n.borrowed || n.cfg.Storage.Engine == config.EngineMem {
		size = 0
	}
	return space.New(space.Dir(n.cfg.Storage.DataDir), size, n.logger)
}

// openWithRoom opens the engines. If the disk is too full to open existing data, it waits for free space: if
// the process exited instead, its supervisor would restart it again and again.
func (n *Node) openWithRoom(ctx context.Context) error {
	n.reserve = n.newReserve()
	old := hasData(n.cfg.Storage.DataDir)
	if old {
		n.reserve.Begin()
	}
	for {
		err := n.openEngines()
		if !files.IsFull(err) || !old {
			return err
		}
		n.closeEngines()
		n.dataEngine, n.pebbles, n.usage = nil, nil, nil
		n.fault.forget()
		n.logger.Error("the disk is full, and nothing is left in reserve: the store starts when some space is free",
			zap.String("data-dir", n.cfg.Storage.DataDir), zap.Error(err))
		_ = n.listener.Close() // clients and stores would wait for answers
		select {
		case <-time.After(roomWait):
		case <-ctx.Done():
			return err
		}
		if n.listener, err = rpc.Listen(n.listener.Addr().String()); err != nil {
			return err
		}
	}
}

// roomWait is the delay between two attempts to start on a full disk.
const roomWait = 5 * time.Second

// space returns the state of the store's disk, and what the store takes of it.
func (n *Node) space() (s space.State, use space.Use, err error) {
	use.Limit = uint64(n.config().Raftstore.Capacity)
	for _, db := range n.pebbles {
		m := db.Metrics()
		use.Used += m.TableBytes + m.UnflushedBytes
		use.Flushes += m.UnflushedBytes
		use.Pending += m.PendingBytes
	}
	if log, ok := n.raftLog.(*segmentlog.Log); ok {
		m := log.Metrics()
		use.Used += m.DiskBytes
		use.Flushes += m.NextBytes
		use.Pending += m.NextBytes
	}
	n.full.flushes.Store(use.Flushes)
	if use.Limit > 0 { // otherwise the disk's free space shows them
		use.Used += n.waitingTables()
	}
	for _, more := range n.usage {
		use.Used += more()
	}
	s, err = n.reserve.Look(use)
	return s, use, err
}

// waitingTables returns the size of the tables that are not ingested yet.
func (n *Node) waitingTables() (size uint64) {
	if loads, ok := n.dataEngine.(engine.Importer); ok {
		tables, _ := loads.Tables() // other parts report a disk that fails
		for _, t := range tables {
			size += t.Size
		}
	}
	return size
}

func (n *Node) watchSpace() {
	if !n.reserve.On() {
		return
	}
	ctx, end := context.WithCancel(context.Background())
	w := &n.full
	w.end, w.done = end, make(chan struct{})
	go func() {
		defer close(w.done)
		ticker := time.NewTicker(spaceTick)
		defer ticker.Stop()
		var gauge diskspace.Gauge
		for look := gauge.Look; ; {
			var glance <-chan time.Time
			if n.checkSpace(look) {
				glance = time.After(spaceGlance)
			}
			select {
			case <-ticker.C:
				look = gauge.Look
			case <-glance:
				look = gauge.Glance
			case <-ctx.Done():
				return
			}
		}
	}()
}

// checkSpace measures the disk, and reports its usage to the store. It reports whether the next check is
// urgent.
func (n *Node) checkSpace(look func(diskspace.Budget) disk_usage.DiskUsage) (soon bool) {
	s, use, err := n.space()
	if err != nil {
		return false
	}
	n.reserve.Keep(use)
	usage := look(s.Budget)
	n.store.SetDisk(usage, s.Budget)
	n.full.urgent.Store(s.Urgent())
	if n.full.usage.Swap(int32(usage)) != int32(usage) {
		n.usageChanged(usage, s.Free)
	}
	return usage == disk_usage.DiskUsage_Normal && s.Following() < diskspace.Plenty
}

func (w *spaceWatch) close() {
	if w.end != nil {
		w.end()
		<-w.done
	}
}

func (n *Node) usageChanged(usage disk_usage.DiskUsage, left uint64) {
	full := usage != disk_usage.DiskUsage_Normal
	for _, db := range n.pebbles {
		db.SetFull(full)
	}
	if log, ok := n.raftLog.(*segmentlog.Log); ok {
		log.SetFull(full)
	}
	free := zap.String("free", units.BytesSize(float64(left)))
	switch usage {
	case disk_usage.DiskUsage_Normal:
		n.logger.Info("the disk has room again: the store takes writes", free)
	case disk_usage.DiskUsage_AlmostFull:
		n.logger.Error("the disk is almost full: the store refuses writes that add data, and serves reads and deletes. "+
			"Delete data, free space on the disk or start another store", free)
	case disk_usage.DiskUsage_AlreadyFull:
		n.logger.Error("the disk is full: the store serves reads and deletes from the last space that is kept in reserve. Free some soon", free)
	}
}
