package conn

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
)

// hungLeader is a Conn to a region on three stores. Store 1 has led it, and hangs. Store 3 leads after an
// election. The scheduler never learns of that.
type hungLeader struct {
	*Conn
	hung    *stream
	elected atomic.Bool
	client  *keyclient.Client
}

const election = 1100 * time.Millisecond

var replicas = []*metapb.Peer{{Id: 11, StoreId: 1}, {Id: 12, StoreId: 2}, {Id: 13, StoreId: 3}}

func (*hungLeader) Locate(context.Context, []byte) (*metapb.Region, *metapb.Peer, error) {
	return &metapb.Region{Id: 1, Peers: replicas}, replicas[0], nil
}

// newHungLeader lets the election end after a time. The client has raw keys.
func newHungLeader(t *testing.T, elects time.Duration) *hungLeader {
	h := &hungLeader{Conn: &Conn{life: t.Context()}}
	h.client = keyclient.New(h, keyclient.Config{Raw: true})
	for _, peer := range replicas {
		st, s := newStream(t.Context(), &h.writes, nil), new(store)
		close(st.ready)
		s.open.Store(st)
		h.stores.Store(peer.StoreId, s)
		go st.watch()
		if peer.StoreId == 1 {
			h.hung = st
		} else {
			go h.answer(st, peer)
		}
	}
	time.AfterFunc(elects, func() { h.elected.Store(true) })
	return h
}

// answer answers the raw gets and puts of a stream. Their responses have the same encoding.
func (h *hungLeader) answer(st *stream, peer *metapb.Peer) {
	for wait.Sleep(st.ctx, time.Millisecond) {
		resp := kvrpcpb.RawGetResponse{RegionError: &errorpb.Error{NotLeader: &errorpb.NotLeader{Leader: replicas[0]}}}
		if h.elected.Load() {
			resp.RegionError.NotLeader.Leader = replicas[2]
		}
		if resp.RegionError.NotLeader.Leader == peer {
			resp.RegionError = nil
		}
		body, _ := resp.Marshal()
		m := new(incoming)
		st.mu.Lock()
		for id, w := range st.waiters {
			field := fieldOf(&kvrpcpb.RawGetRequest{})
			if w.kind == write {
				field = fieldOf(&kvrpcpb.RawPutRequest{})
			}
			m.ids, m.answers = append(m.ids, id), append(m.answers, answer{field: field, body: body})
		}
		st.mu.Unlock()
		st.deliver(m)
	}
}

func (h *hungLeader) put(ctx context.Context) error {
	return h.client.RawWrite(ctx, keyclient.Row{Key: []byte("k"), Value: []byte("v")}, nil, 0)
}

func TestAReadLeavesASilentStoreWhenAnotherOneLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, began := newHungLeader(t, election), time.Now()
		_, err := h.client.RawGet(t.Context(), []byte("k"))
		require.NoError(t, err)
		require.WithinRange(t, time.Now(), began.Add(election), began.Add(election+tick))
		require.NoError(t, h.hung.ctx.Err(), "the link may only be slow")
	})
}

func TestACallWaitsForASilentStoreThatStillLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHungLeader(t, time.Hour)
		time.AfterFunc((maxSilence-1)*tick, func() {
			h.hung.deliver(&incoming{ids: []uint64{1}, answers: []answer{{field: fieldOf(&kvrpcpb.RawGetRequest{})}}})
		})
		ctx, cancel := context.WithTimeout(t.Context(), maxSilence*tick)
		defer cancel()
		_, err := h.client.RawGet(ctx, []byte("k"))
		require.NoError(t, err)
	})
}

func TestARawWriteThatWasSentWaitsForItsOwnStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHungLeader(t, election)
		require.Equal(t, errcode.Undetermined, errcode.Of(h.put(t.Context())))
		require.Equal(t, errSilent, context.Cause(h.hung.ctx))
	})
}

func TestASilentStoreGetsNoFurtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, began := newHungLeader(t, election), time.Now()
		short, cancel := context.WithTimeout(t.Context(), silentTicks*tick+time.Millisecond)
		defer cancel()
		require.Equal(t, errcode.Undetermined, errcode.Of(h.put(short)))
		require.NoError(t, h.put(t.Context()))
		require.WithinRange(t, time.Now(), began.Add(election), began.Add(election+tick))
	})
}

func TestAFirstConnectionDelaysACallOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := &Conn{life: t.Context()}, time.Now()
		c.stores.Store(uint64(1), &store{latest: newStream(t.Context(), new(stage), nil)})
		calls := []keyclient.Call{{Request: &kvrpcpb.GetRequest{Context: &kvrpcpb.Context{Peer: replicas[0]}}}}
		c.Exchange(t.Context(), calls)
		require.Equal(t, connectWait, time.Since(began))
		require.True(t, calls[0].Unsent)
	})
}
