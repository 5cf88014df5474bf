//go:build e2e

package changes

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

func TestChangeFeeds(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.write(map[string]string{"first": "1"}) // now the cluster holds transactions
	c.run("rows", rows)
	c.run("rewritten locks and records", rewritten)
	c.run("hot key during a scan", hotKey)
	c.run("a new checkpoint", newCheckpoint)
	c.run("two requests", twoRequests)
	c.run("bounds of the client for Java", unencodedBounds)
	c.run("register after a split", registerAfterASplit)
	c.run("dashboard", dashboard)
	c.run("refusals", refusals)
	c.run("gc", collected) // before a watcher keeps old versions
	c.run("bank", bank)
	c.run("ctl until", ctlContinues)
	c.run("leader transfer", transfer)
	c.run("ctl after a signal", ctlAfterASignal)
	c.run("restart", restart)
}

// The client for Java sends its user's keys as the bounds of a feed.
func unencodedBounds(c *cluster, t *testing.T) {
	c.split("cus", "cut")
	s, _, r := c.feed("cus", c.now())
	f := s.register(r, 2, c.now(), []byte("customers/"), []byte("customers0"))
	s.receive(func() bool { return f.initialized })
	last := c.write(map[string]string{"customers": "below", "customers/7": "within", "customers0": "above"})
	s.receive(func() bool { return f.resolved >= last })
	require.Len(t, f.rows, 1)
	s.end()
}

// Only committed changes are rows, whatever else happens to a key.
func rows(c *cluster, t *testing.T) {
	c.split("rows", "rowt")
	long := strings.Repeat("x", 1000)
	c.write(map[string]string{"rows1": "before"})
	s, f, _ := c.feed("rows1", c.now())
	c.write(map[string]string{"rows1": long})
	c.write(map[string]string{"rows1": ""}, async)
	c.write(map[string]string{"rows2": "2"}, onePC)

	locks, err := c.txn.Begin() // only locks a key
	require.NoError(t, err)
	locks.SetPessimistic(true)
	require.NoError(t, locks.LockKeysWithWaitTime(c.ctx, 1000, []byte("rows2")))
	require.NoError(t, locks.Commit(c.ctx))

	gone := c.prewrite(testTimeout, false, "never", "rows2")
	require.NoError(t, gone.CleanupMutations(c.ctx))

	last := c.write(map[string]string{"rows2": "3"})
	s.receive(func() bool { return f.resolved >= last })
	// Only the rows of one key have an order. An asynchronous commit returns before it writes its record.
	slices.SortStableFunc(f.rows, func(a, b *cdcpb.Event_Row) int { return bytes.Compare(a.Key, b.Key) })
	type row struct{ key, value, old string }
	var got []row
	for _, r := range f.rows {
		got = append(got, row{string(r.Key), string(r.Value), string(r.OldValue)})
	}
	require.Equal(t, []row{
		{"rows1", long, "before"}, {"rows1", "", long}, {"rows2", "2", ""}, {"rows2", "3", "2"},
	}, got)
	require.Equal(t, cdcpb.Event_Row_DELETE, f.rows[1].OpType)
	s.end()
}

// A heartbeat writes a lock again. The protected rollback of a transaction that began at another one's commit
// timestamp writes that commit record again. Neither is a change.
func rewritten(c *cluster, t *testing.T) {
	c.split("again", "agaio")
	s, f, _ := c.feed("again", c.now())
	key, long := []byte("again"), strings.Repeat("x", 1000)
	txn := c.prewrite(testTimeout, false, long, "again")
	c.heartbeat(txn)
	c.commit(txn)

	bo := tikv.NewBackofferWithVars(c.ctx, int(testTimeout.Milliseconds()), nil)
	at, err := c.txn.GetRegionCache().LocateKey(bo, key)
	require.NoError(t, err)
	resp, err := c.txn.SendReq(bo, tikvrpc.NewRequest(tikvrpc.CmdCheckTxnStatus, &kvrpcpb.CheckTxnStatusRequest{
		PrimaryKey: key, LockTs: txn.GetCommitTS(), CurrentTs: c.now(), RollbackIfNotExist: true,
	}), at.Region, testTimeout)
	require.NoError(t, err)
	require.Equal(t, &kvrpcpb.CheckTxnStatusResponse{Action: kvrpcpb.Action_LockNotExistRollback}, resp.Resp)

	last := c.now()
	s.receive(func() bool { return f.resolved >= last })
	require.Contains(t, []int{1, 2}, len(f.rows), "the row may come again")
	for _, row := range f.rows {
		require.Equal(t, txn.GetCommitTS(), row.CommitTs)
		require.Equal(t, long, string(row.Value))
	}
	s.end()
}

// A key that changes while its region is read appears with each version once.
func hotKey(c *cluster, t *testing.T) {
	c.split("hot", "hou")
	filler := strings.Repeat("f", 8000)
	for i := range 10 { // several pages
		pairs := make(map[string]string)
		for j := range 50 {
			pairs[fmt.Sprintf("hot%d/%02d", i, j)] = filler
		}
		c.write(pairs)
	}
	begin := c.now()
	changes := size.Pick(200, 1000)
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := range changes {
			c.write(map[string]string{"hot5/key": strconv.Itoa(i)}, onePC)
		}
	})
	for n := 0; n < changes; {
		s, f, _ := c.feed("hot", 0)
		at := c.now()
		s.receive(func() bool { return f.resolved >= at })
		require.GreaterOrEqual(t, len(f.rows), 500)
		found := f.of("hot5/key")
		for i, r := range found {
			require.Equal(t, strconv.Itoa(i), string(r.Value))
			require.Greater(t, r.CommitTs, begin)
			if i > 0 {
				require.Equal(t, strconv.Itoa(i-1), string(r.OldValue))
			}
		}
		n = len(found)
		s.end()
	}
	wg.Wait()
}

// A transaction may commit just below the newest timestamp. The strict client checks that no such row
// arrives.
func newCheckpoint(c *cluster, _ *testing.T) {
	c.split("new", "nex")
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
					c.write(map[string]string{fmt.Sprintf("new%d", i): strconv.Itoa(n)}, onePC)
				}
			}
		})
	}
	for range 10 {
		s, f, _ := c.feed("new", c.now())
		s.receive(func() bool { return f.resolved > f.checkpoint && len(f.rows) > 0 })
		s.end()
	}
	close(stop)
	wg.Wait()
}

func twoRequests(c *cluster, t *testing.T) {
	c.split("two", "twp")
	s, all, r := c.feed("two", c.now())
	part := s.register(r, 2, c.now(), stored("two5"), nil)
	s.receive(func() bool { return part.initialized })
	last := c.write(map[string]string{"two1": "a", "two7": "b"})
	s.receive(func() bool { return all.resolved >= last && part.resolved >= last })
	require.Len(t, all.rows, 2)
	require.Len(t, part.rows, 1)

	require.NoError(t, s.stream.Send(&cdcpb.ChangeDataRequest{
		RequestId: 2, Request: &cdcpb.ChangeDataRequest_Deregister_{Deregister: &cdcpb.ChangeDataRequest_Deregister{}},
	}))
	s.receive(func() bool { return part.ended != nil })
	require.NotNil(t, part.ended.RegionNotFound)
	part = s.register(r, 2, last, nil, nil) // at once, and no duplicate
	last = c.write(map[string]string{"two1": "c"})
	s.receive(func() bool { return all.resolved >= last && part.resolved >= last })
	require.Len(t, all.rows, 3)
	require.Len(t, part.rows, 1)
	s.end()
}

// A client that registers again as soon as it has the error of a split is no duplicate.
func registerAfterASplit(c *cluster, t *testing.T) {
	c.split("part", "paru")
	s, f, r := c.feed("part", c.now())
	var wg sync.WaitGroup
	wg.Go(func() { c.split("part3", "part6") })
	defer wg.Wait()
	s.receive(func() bool { return f.ended != nil })
	parts := f.ended.GetEpochNotMatch().GetCurrentRegions()
	i := slices.IndexFunc(parts, func(part *metapb.Region) bool { return part.Id == r.Id })
	require.GreaterOrEqual(t, i, 0, "%v", f.ended)
	f = s.register(parts[i], 1, f.checkpoint, nil, nil)
	s.receive(func() bool { return f.initialized || f.ended != nil })
	require.Nil(t, f.ended.GetDuplicateRequest())
	s.end()
}

// The dashboard shows the client of a feed, and the lock that holds its timestamp back.
func dashboard(c *cluster, t *testing.T) {
	c.split("dash", "dasi")
	s, _, r := c.feed("dash", c.now())
	committer := c.prewrite(testTimeout, false, "never", "dash1")
	require.Eventually(t, func() bool {
		resp, err := http.Get("http://" + c.PD() + "/dashboard/api/overview")
		require.NoError(t, err)
		defer resp.Body.Close()
		var view struct {
			Feeds []struct {
				RegionID uint64               `json:"region_id"`
				HeldBy   struct{ Key string } `json:"held_by"`
			}
		}
		require.NoError(t, json.NewDecoder(resp.Body).Decode(&view))
		return len(view.Feeds) == 1 && view.Feeds[0].RegionID == r.Id &&
			view.Feeds[0].HeldBy.Key == hex.EncodeToString([]byte("dash1"))
	}, testTimeout, 100*time.Millisecond)
	require.NoError(t, committer.CleanupMutations(c.ctx))
	s.end()
}

func refusals(c *cluster, t *testing.T) {
	c.split("ref", "reg")
	s, _, r := c.feed("ref", c.now())
	ask := func(request uint64, change func(*cdcpb.ChangeDataRequest)) *cdcpb.Error {
		f := &feed{}
		req := &cdcpb.ChangeDataRequest{
			RegionId: r.Id, RegionEpoch: r.RegionEpoch, RequestId: request, CheckpointTs: c.now(),
		}
		change(req)
		old := s.feeds[feedKey{req.RegionId, request}]
		s.feeds[feedKey{req.RegionId, request}] = f
		require.NoError(t, s.stream.Send(req))
		s.receive(func() bool { return f.ended != nil })
		s.feeds[feedKey{req.RegionId, request}] = old
		return f.ended
	}
	foreign := ask(9, func(q *cdcpb.ChangeDataRequest) { q.Header = &cdcpb.Header{ClusterId: 1} })
	require.NotNil(t, foreign.ClusterIdMismatch)
	require.NotNil(t, ask(9, func(q *cdcpb.ChangeDataRequest) { q.FilterLoop = true }).Compatibility)
	require.NotNil(t, ask(9, func(q *cdcpb.ChangeDataRequest) { q.RegionId = 1 << 40 }).RegionNotFound)
	require.Equal(t, []*metapb.Region{r}, ask(9, func(q *cdcpb.ChangeDataRequest) {
		q.RegionEpoch = &metapb.RegionEpoch{Version: r.RegionEpoch.Version - 1, ConfVer: r.RegionEpoch.ConfVer}
	}).EpochNotMatch.CurrentRegions[:1])
	_, leader := c.region("ref")
	_, err := openStream(t, leader, "unknown-feature").stream.Recv()
	require.Equal(t, codes.Unimplemented, status.Code(err))
	require.ErrorContains(t, err, "unknown-feature")
	for _, addr := range c.Addrs {
		if addr != leader {
			follower := openStream(t, addr)
			f := follower.register(r, 1, c.now(), nil, nil)
			follower.receive(func() bool { return f.ended != nil })
			require.NotNil(t, f.ended.NotLeader.Leader)
			follower.end()
		}
	}
	s.end()
}

// While a region's leader moves, its feed continues. When the store is cut off, the feed ends.
func transfer(c *cluster, t *testing.T) {
	c.split("lead", "leae")
	s, f, r := c.feed("lead", c.now())
	old := slices.Index(c.Addrs, s.addr)
	for _, p := range r.Peers {
		if c.index(p.StoreId) == old {
			c.moveLeader(r, p.StoreId)
		}
	}
	last := c.write(map[string]string{"lead1": "after"})
	s.receive(func() bool { return f.resolved >= last })
	require.Len(t, f.of("lead1"), 1)

	for i, p := range c.Stores {
		if i != old {
			p.Suspend()
			defer p.Resume()
		}
	}
	began := time.Now()
	s.receive(func() bool { return f.ended != nil })
	require.NotNil(t, f.ended.NotLeader)
	within(t, 15*time.Second, time.Since(began), "the end of the feed on a store that is cut off")
}

// When the scheduler's clock is set back, its timestamps continue, and so does the resolved one. The cluster
// is in this process, because a test cannot set the clock of another one.
func TestClockSetBack(t *testing.T) {
	t.Parallel()
	var shift atomic.Int64
	c := connect(t, shoaltest.Start(t, func(o *local.Options) {
		o.Scheduler.Clocks.Wall = func() time.Time { return time.Now().Add(time.Duration(shift.Load())) }
	}).PD())
	s, f, _ := c.feed("clock", c.write(map[string]string{"clock": "right"}))
	for _, hours := range []int64{-1, 0} {
		shift.Store(hours * int64(time.Hour))
		for range 3 {
			last := c.write(map[string]string{"clock": "set"})
			s.receive(func() bool { return f.resolved >= last }) // which never decreases
		}
	}
	s.end()
}

// A checkpoint at the txn safe point is possible, and one below is not.
func collected(c *cluster, t *testing.T) {
	c.split("gc", "gd")
	for i := range 5 {
		c.write(map[string]string{"gc1": strconv.Itoa(i)})
	}
	at := c.now()
	c.write(map[string]string{"gc1": "last"})
	_, err := c.txn.GC(c.ctx, at)
	require.NoError(t, err)
	require.Eventually(t, func() bool { // the stores hear of it later
		r, addr := c.region("gc")
		s := openStream(t, addr)
		f := s.register(r, 1, at-1, nil, nil)
		s.receive(func() bool { return f.initialized || f.ended != nil })
		busy := f.ended.GetServerIsBusy()
		if busy != nil {
			require.Contains(t, busy.Reason, strconv.FormatUint(at, 10))
			require.Positive(t, busy.BackoffMs)
		}
		return busy != nil
	}, testTimeout, 100*time.Millisecond)
	s, f, _ := c.feed("gc", at)
	s.receive(func() bool { return len(f.rows) > 0 })
	require.Equal(t, "last", string(f.rows[0].Value))
	require.Equal(t, "4", string(f.rows[0].OldValue))
	s.end()
}
