package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// link is a transport whose frames to store 2 the test takes from the queue.
type link struct {
	*Transport
	t     *testing.T
	delay time.Duration
}

func newLink(t *testing.T, delay time.Duration) *link {
	l := &link{t: t, delay: delay}
	var err error
	l.Transport, err = New(Options{HeartbeatDelay: func() time.Duration { return l.delay }})
	require.NoError(t, err)
	t.Cleanup(l.Close)
	l.remotes[2] = newRemote(l.Transport, 2)
	return l
}

func (l *link) requireFrame(after time.Duration, want ...*raft_serverpb.RaftMessage) {
	l.t.Helper()
	began, q := time.Now(), l.remotes[2].queue
	<-q.wake
	require.Equal(l.t, after, time.Since(began))
	require.Equal(l.t, want, q.take(100, 1<<20))
}

func (l *link) requireNoFrame(during time.Duration) {
	l.t.Helper()
	select {
	case <-l.remotes[2].queue.wake:
		require.Fail(l.t, "the sender was woken")
	case <-time.After(during):
	}
}

func extraMessage(kind raft_serverpb.ExtraMessageType) *raft_serverpb.RaftMessage {
	return &raft_serverpb.RaftMessage{ToPeer: &metapb.Peer{StoreId: 2}, ExtraMsg: &raft_serverpb.ExtraMessage{Type: kind}}
}

func TestHeartbeatsRideWithTheNextFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, entry := newLink(t, time.Second), message(1, 2, 1, 1, 0)
		bundle, alive := extraMessage(storemsg.TypeBundle), extraMessage(storemsg.TypeLiveness)
		l.Send(list(entry))
		l.requireFrame(0, entry)
		for _, other := range list(entry, extraMessage(raft_serverpb.ExtraMessageType_MsgHibernateRequest), entry) {
			l.Send(list(bundle, alive))
			l.requireNoFrame(time.Second - 1)
			l.Send(list(other))
			l.requireFrame(0, bundle, alive, other)
		}
		l.requireNoFrame(time.Hour)
	})
}

func TestHeartbeatsStopWaitingWithoutOtherMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, entry, bundle := newLink(t, time.Second), message(1, 2, 1, 1, 0), extraMessage(storemsg.TypeBundle)
		for range 2 {
			l.Send(list(bundle))
			l.requireFrame(0, bundle)
			l.Send(list(entry))
			l.requireFrame(0, entry)

			l.Send(list(bundle))
			l.requireNoFrame(time.Second / 2)
			l.Send(list(bundle))
			l.requireFrame(time.Second/2, bundle, bundle)
		}
	})
}

func TestWithoutADelayNoHeartbeatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, entry, bundle := newLink(t, time.Second), message(1, 2, 1, 1, 0), extraMessage(storemsg.TypeBundle)
		l.Send(list(entry))
		l.requireFrame(0, entry)
		l.Send(list(bundle))
		l.delay = 0
		l.Send(list(bundle))
		l.requireFrame(0, bundle, bundle)
	})
}
