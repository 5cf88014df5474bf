package replica

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/recovery"
)

// virtualClock follows the time of a bubble of testing/synctest, and real time outside of one.
func virtualClock() machine.Instant { return machine.Instant(time.Now().UnixNano()) }

// sharedNetwork connects the hosts in bubbles that have no network of their own.
var sharedNetwork = MemoryNetwork()

// StartInBubble is like Start, in virtual time and without sockets.
func StartInBubble(c Config) (*Host, error) {
	if c.Network == nil {
		c.Network = sharedNetwork
	}
	return start(c, 0, virtualClock)
}

// OpenInBubble is like OpenOrFound, in virtual time and without sockets.
func OpenInBubble(dir, addr string, members []string, m StateMachine) (*Group, error) {
	c := Config{Dir: dir, Addr: addr, Network: sharedNetwork, New: func(uint64) StateMachine { return m }}
	return open(c, members, virtualClock, (*Host).CreateOrFound)
}

// OpenOrFound is Open, which also founds a group of one.
func OpenOrFound(dir, addr string, members []string, m StateMachine) (*Group, error) {
	c := Config{Dir: dir, Addr: addr, New: func(uint64) StateMachine { return m }}
	return open(c, members, raftstore.Boottime, (*Host).CreateOrFound)
}

// CreateOrFound is Create, which also founds a group of one.
func (h *Host) CreateOrFound(ctx context.Context, group uint64, members []string) (*Group, error) {
	return h.create(ctx, group, memberList(members))
}

// Asleep reports whether the replica on this host hibernates.
func (g *Group) Asleep() bool { return g.view().Asleep }

// Publish passes an event to the host's observers.
func (g *Group) Publish(kind EventKind) { g.publish(Event{Kind: kind}, 0) }

// Removed reports whether the replica on this host was removed.
func (g *Group) Removed() bool { return g.removed.Load() }

// End ends the replica as Close does, without waiting for its commands.
func (g *Group) End() { g.end(ErrClosed) }

// OrderRecovery sends this host the order that Recover sends to a region's survivor.
func (h *Host) OrderRecovery(ctx context.Context, region uint64) error {
	return h.ask(ctx, h.cfg.Addr, recoverMethod, recovery.Order{Store: h.number, Region: region}, &struct{}{})
}

// Creates reports whether a call of Create waits for a group.
func (h *Host) Creates(group uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.pending[group] != nil
}

// Stored returns the bytes in the data of all groups, and in the host's own keys.
func (h *Host) Stored(t *testing.T) (n int) {
	data := h.data
	if h.outboard != nil {
		data = h.outboard.Engine
	}
	snap := data.NewSnapshot()
	defer func() { require.NoError(t, snap.Close()) }()
	for _, cf := range []engine.CF{engine.Default, engine.Local} {
		it, err := snap.NewIterator(cf, engine.IterOptions{})
		require.NoError(t, err)
		for ok := it.SeekGE(nil); ok; ok = it.Next() {
			n += it.ValueLen()
		}
		require.NoError(t, it.Close())
	}
	return n
}

// Used returns the number of keys in the data of all groups, and the bytes in their logs.
func (h *Host) Used(t *testing.T) (n uint64) {
	snap := h.data.NewSnapshot()
	defer func() { require.NoError(t, snap.Close()) }()
	it, err := snap.NewIterator(engine.Default, engine.IterOptions{})
	require.NoError(t, err)
	defer func() { require.NoError(t, it.Close()) }()
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		n++
	}
	logs, err := h.raftLog.Regions()
	require.NoError(t, err)
	for _, id := range logs {
		size, err := h.raftLog.Size(id)
		require.NoError(t, err)
		n += size
	}
	return n
}
