package test_raftstore

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

// Filter decides which messages between stores are delivered.
type Filter interface {
	// Before reports whether a message may pass. It is called from many goroutines.
	Before(msg *raft_serverpb.RaftMessage) bool
}

// network delivers the messages between a cluster's stores that pass all filters.
type network struct {
	c       *Cluster
	mu      sync.RWMutex
	filters []Filter
	wg      sync.WaitGroup
	// rot makes the network flip one bit of the next received snapshot file.
	rot atomic.Bool
}

func newNetwork(c *Cluster) *network { return &network{c: c} }

func (n *network) close() { n.wg.Wait() }

func (n *network) passes(msg *raft_serverpb.RaftMessage) bool {
	n.mu.RLock()
	filters := n.filters
	n.mu.RUnlock()
	for _, f := range filters {
		if !f.Before(msg) {
			return false
		}
	}
	return true
}

// link is one store's connection to the network.
type link struct {
	net  *network
	from uint64
}

// Send implements raftstore.Transport.
func (l *link) Send(msgs []*raft_serverpb.RaftMessage) {
	for _, msg := range msgs {
		to := msg.ToPeer.StoreId
		if !l.net.passes(msg) {
			l.lost(msg)
			continue
		}
		own := copyMessage(msg)
		if own.Message.GetMsgType() == eraftpb.MessageType_MsgSnapshot {
			l.net.wg.Add(1)
			go func() {
				defer l.net.wg.Done()
				l.sendSnapshot(own)
			}()
			continue
		}
		if n := l.net.c.node(to); n != nil {
			n.store.Deliver([]*raft_serverpb.RaftMessage{own})
		}
	}
}

// lost reports to the sender of a snapshot that the snapshot did not arrive. Every transport must do so,
// because raft waits for this report.
func (l *link) lost(msg *raft_serverpb.RaftMessage) {
	if from := l.net.c.node(l.from); from != nil && msg.Message.GetMsgType() == eraftpb.MessageType_MsgSnapshot {
		from.store.SnapshotSent(msg.RegionId, msg.ToPeer.Id, false)
	}
}

// copyMessage returns a copy of a message, so that two stores never share memory, as on a real network.
func copyMessage(msg *raft_serverpb.RaftMessage) *raft_serverpb.RaftMessage {
	b, err := msg.Marshal()
	if err != nil {
		panic(err)
	}
	own := new(raft_serverpb.RaftMessage)
	if err := own.Unmarshal(b); err != nil {
		panic(err)
	}
	return own
}

func (l *link) sendSnapshot(msg *raft_serverpb.RaftMessage) {
	ok := l.copyFile(msg)
	if from := l.net.c.node(l.from); from != nil {
		from.store.SnapshotSent(msg.RegionId, msg.ToPeer.Id, ok)
	}
}

func (l *link) copyFile(msg *raft_serverpb.RaftMessage) bool {
	from, to := l.net.c.node(l.from), l.net.c.node(msg.ToPeer.StoreId)
	if from == nil || to == nil {
		return false
	}
	meta := msg.Message.Snapshot.Metadata
	key := snapfile.Key{RegionID: msg.RegionId, Term: meta.Term, Index: meta.Index}
	file, err := from.disk.Snapshots.OpenToSend(key)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }()
	recv, err := to.disk.Snapshots.Receive(key)
	if errors.Is(err, snapfile.ErrExists) {
		err = nil // the file has arrived in an earlier attempt
	} else if err == nil {
		if _, err = io.Copy(recv, file); err == nil {
			_, err = recv.Commit()
		} else {
			recv.Abort()
		}
	}
	if err != nil {
		return false
	}
	if l.net.rot.CompareAndSwap(true, false) {
		files := l.net.c.engines[msg.ToPeer.StoreId].files
		name := fmt.Sprintf("snap_rev_%d_%d_%d.snap", key.RegionID, key.Term, key.Index)
		if size, err := files.Dir("snap").Size(name); err == nil {
			files.Flip("snap/"+name, 8*size/2)
		}
	}
	to.store.Deliver([]*raft_serverpb.RaftMessage{msg})
	return true
}

// AddFilter adds a filter for the messages between the stores.
func (c *Cluster) AddFilter(f Filter) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.net.filters = append(slices.Clone(c.net.filters), f)
}

// ClearFilters removes all filters.
func (c *Cluster) ClearFilters() {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.net.filters = nil
}

// DropFilter drops about one message in ten.
type DropFilter struct{}

// Before implements Filter.
func (*DropFilter) Before(*raft_serverpb.RaftMessage) bool { return rand.IntN(10) > 0 }

// PartitionFilter drops all messages between the stores of s1 and those of s2.
type PartitionFilter struct{ s1, s2 []uint64 }

// Before implements Filter.
func (f *PartitionFilter) Before(msg *raft_serverpb.RaftMessage) bool {
	from, to := msg.GetFromPeer().GetStoreId(), msg.GetToPeer().GetStoreId()
	apart := func(a, b []uint64) bool { return slices.Contains(a, from) && slices.Contains(b, to) }
	return !apart(f.s1, f.s2) && !apart(f.s2, f.s1)
}

// FreezeFilter blocks each worker of a store at the next message that it sends, until thaw is closed, as if
// the process was paused, and then drops that message. Reads on this store continue with the last published
// view.
type FreezeFilter struct {
	store uint64
	thaw  <-chan struct{}
}

// Before implements Filter.
func (f *FreezeFilter) Before(msg *raft_serverpb.RaftMessage) bool {
	if msg.GetFromPeer().GetStoreId() != f.store {
		return true
	}
	<-f.thaw
	return false
}
