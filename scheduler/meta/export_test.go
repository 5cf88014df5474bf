package meta

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
)

// Crash stops the member without a transfer of etcd's leadership.
func (n *Member) Crash() {
	_ = n.client.Close()
	n.abort()
}

// Mute stops the member's raft messages in both directions, and leaves its connections open.
func (n *Member) Mute(t *testing.T) {
	transport, err := fieldOf[rafthttp.Transport](n.etcd.Server, "r", "transport")
	require.NoError(t, err)
	transport.Pause()
}

// Holds reports whether the lease is valid.
func (l *Leadership) Holds() bool { return l.node.cfg.Monotonic().Before(l.End()) }

// LeaveKey writes the leader key of a term with this lease. etcd never lets it expire.
func (n *Member) LeaveKey(t *testing.T, lease time.Duration) {
	value, err := json.Marshal(leaderRecord{n.self, lease})
	require.NoError(t, err)
	_, err = n.client.Put(t.Context(), n.key(leaderKey), string(value))
	require.NoError(t, err)
}

// FileIsClosed reports whether etcd has closed its file.
func (n *Member) FileIsClosed() bool { return isClosed(n.etcd.Server.StopNotify()) }
