package replica

import (
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

// A received snapshot must get into Config.Snapshots, which may take minutes. The obvious moment is its
// installation, but all groups would have to wait then. So the host stores the snapshot before the raftstore
// receives its message, and keeps that copy for as long as the raftstore keeps the received file.

// received are the snapshots that the host stores, or has stored.
type received struct {
	mu sync.Mutex // guards the following fields
	// storing has the snapshot of each region that is on its way into the store.
	storing map[uint64]*storing
	stored  map[snapfile.Key]bool
}

type storing struct {
	key snapfile.Key
	// done is closed when ok is set.
	done chan struct{}
	ok   bool
}

// receivedPause is the time between two checks whether the raftstore still has a received file.
const receivedPause = time.Second

// storeReceived stores the snapshot of a message, and reports whether the raftstore may have the message.
//
// A leader that has waited too long for its transfer's end sends another snapshot. The second snapshot waits
// until the first is stored, and is then dropped. Otherwise a slow store would get more and more work. It
// waits at most transferStall, like its sender. Otherwise the received files would fill the disk while the
// store hangs.
func (h *Host) storeReceived(m *raft_serverpb.RaftMessage) bool {
	if h.outboard == nil {
		return true
	}
	at := m.Message.GetSnapshot().GetMetadata()
	key := snapfile.Key{RegionID: m.RegionId, Term: at.GetTerm(), Index: at.GetIndex()}
	s, begins := h.received.begin(key)
	if s == nil {
		return true
	}
	var abandoned <-chan time.Time
	if !begins {
		abandoned = time.After(transferStall)
	} else if h.hold() {
		go h.keepReceived(s)
	}
	select {
	case <-s.done:
		if s.key == key && s.ok {
			return true
		}
	case <-abandoned:
		h.logger.Warn("Config.Snapshots is still storing a received snapshot", zap.Uint64("region-id", m.RegionId))
		if s.key == key {
			return false
		}
	case <-h.ctx.Done():
		return false
	}
	_ = h.snapshots.Delete(key, true) // otherwise it is deleted when it is old
	return false
}

// begin returns nil if the snapshot is stored, and otherwise the work to wait for. If begins is set, the
// caller must do that work.
func (r *received) begin(key snapfile.Key) (s *storing, begins bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stored[key] {
		return nil, false
	}
	if s := r.storing[key.RegionID]; s != nil {
		return s, false
	}
	if r.storing == nil {
		r.storing, r.stored = make(map[uint64]*storing), make(map[snapfile.Key]bool)
	}
	s = &storing{key: key, done: make(chan struct{})}
	r.storing[key.RegionID] = s
	return s, true
}

func (r *received) end(s *storing, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.storing, s.key.RegionID)
	if s.ok = ok; ok {
		r.stored[s.key] = true
	}
	close(s.done)
}

func (r *received) forget(key snapfile.Key) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.stored, key)
}

// keepReceived stores a snapshot, and releases it when the raftstore has installed or dropped its file.
func (h *Host) keepReceived(s *storing) {
	defer h.running.Done()
	release, err := h.copyReceived(s.key)
	h.received.end(s, err == nil)
	if err != nil {
		if h.ctx.Err() == nil {
			h.logger.Warn("a received snapshot was not stored", zap.Error(err))
		}
		return
	}
	for wait.Sleep(h.ctx, receivedPause) {
		file, err := h.snapshots.OpenToInstall(s.key)
		if err != nil {
			break
		}
		_ = file.Close()
	}
	h.received.forget(s.key)
	release()
}

func (h *Host) copyReceived(key snapfile.Key) (release func(), _ error) {
	file, err := h.snapshots.OpenToInstall(key)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	source, err := file.Source(engine.Default)
	if err != nil {
		return nil, err
	}
	return h.outboard.Receive(h.ctx, source)
}
