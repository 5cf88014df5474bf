package conn

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// sea is a process with one stream and a clock that the test steps.
type sea struct {
	waves
	t    *testing.T
	st   *stream
	time time.Duration
}

// newBusySea returns a process whose store is short of CPU, and in which manyWriters callers wait for writes
// that were not held.
func newBusySea(t *testing.T) *sea {
	s := &sea{t: t, st: newStream(t.Context(), nil), time: time.Minute}
	s.now, s.alarm, s.st.queue = func() time.Duration { return s.time }, func(time.Duration) {}, nil
	s.noteShortage()
	s.write(manyWriters)
	require.Equal(t, []int{manyWriters}, s.sent())
	return s
}

// write begins n writes, and returns the wave of the last one.
func (s *sea) write(n int) (wave uint64) {
	for range n {
		wave = s.beginWrite(s.enqueue())
	}
	return wave
}

func (s *sea) enqueue() (heldBy []*stream) {
	w := &waiter{held: s.holdsWrites()}
	require.NoError(s.t, s.st.enqueue(3, &kvrpcpb.PrewriteRequest{}, w))
	if w.held {
		return []*stream{s.st}
	}
	return nil
}

// sent returns the number of requests in each message that the sender has received since the last call.
func (s *sea) sent() (sizes []int) {
	for _, m := range s.st.queue {
		sizes = append(sizes, m.commands)
	}
	s.st.queue = nil
	return sizes
}

func times(n int, do func()) {
	for range n {
		do()
	}
}

// gather sends a wave of n writes.
func (s *sea) gather(n int) (wave uint64) {
	times(stragglers+1, s.beginRead)
	wave = s.write(n)
	require.Empty(s.t, s.sent())
	times(stragglers+1, s.endRead)
	require.Equal(s.t, []int{n}, s.sent())
	return wave
}

func TestAWaveWaitsForTheLastOneAndForReads(t *testing.T) {
	s := newBusySea(t)
	first := s.gather(20)
	s.write(1)
	times(10, func() { s.endWrite(first); s.beginRead() })
	times(10, func() { s.endRead(); s.write(1) })
	require.Empty(t, s.sent(), "half of the last wave has no answer")
	times(10, func() { s.beginRead(); s.endWrite(first); s.ride(s.enqueue(), nil) })
	times(7, func() { s.write(1); s.endRead() })
	require.Empty(t, s.sent(), "three callers still read")
	s.endRead()
	require.Equal(t, []int{18 + 10}, s.sent(), "writes and riders share one message")
}

func TestAWaveAnnouncesItself(t *testing.T) {
	s := newBusySea(t)
	s.write(1)
	var wave tikvpb.BatchCommandsRequest
	require.NoError(t, wave.Unmarshal(s.st.queue[0].data))
	require.Len(t, wave.Requests, 1)
	mark := protowire.AppendTag(nil, atomicpb.WaveField, protowire.VarintType)
	require.True(t, bytes.HasSuffix(s.st.queue[0].data, append(mark, 1)))
}

func TestAFullWaveWaitsForNothing(t *testing.T) {
	s := newBusySea(t)
	times(100, s.beginRead)
	s.write(2*largeWave + 1)
	require.Equal(t, []int{largeWave, largeWave}, s.sent())
}

func TestAFullWaveGrowsWithItsStores(t *testing.T) {
	for stores, want := range map[int]int{3: largeWave, 9: 9 * writesPerStore} {
		s := newBusySea(t)
		s.gather(20)
		s.addStores(stores - 1)
		s.write(want - 1)
		require.Empty(t, s.sent())
		s.write(1)
		require.Equal(t, []int{want}, s.sent())
	}
}

func TestAWaveToleratesAFewConflicts(t *testing.T) {
	const tolerated = largeWave / writesPerConflict
	s := newBusySea(t)
	times(100, s.beginRead)
	wave := s.write(largeWave)
	for range 3 {
		require.Equal(t, []int{largeWave}, s.sent())
		times(largeWave, func() { s.endWrite(wave) })
		s.write(1)
		times(tolerated, s.interrupt)
		wave = s.write(largeWave - 1)
	}
	require.Equal(t, []int{largeWave}, s.sent())
	require.Zero(t, s.setbacks)

	times(largeWave, func() { s.endWrite(wave) })
	s.write(1)
	times(tolerated+1, s.interrupt)
	require.Equal(t, []int{1}, s.sent())
	require.Equal(t, 1, s.setbacks)
}

// Otherwise each wave that is cut short would make the next one leave at its first conflict.
func TestASmallWaveDoesNotLowerTheToleranceOfManyWriters(t *testing.T) {
	s := newBusySea(t)
	times(100, s.beginRead)
	s.write(largeWave + 1)
	s.flush()
	require.Equal(t, []int{largeWave, 1}, s.sent())
	s.write(1)
	times(largeWave/writesPerConflict, s.interrupt)
	require.Empty(t, s.sent())
}

func TestWavesThatOverlapRaiseTheTimeLimit(t *testing.T) {
	s := newBusySea(t)
	times(100, s.beginRead)
	for range 50 {
		s.write(largeWave)
		require.Equal(t, []int{largeWave}, s.sent())
		s.time += 40 * time.Millisecond
		s.noteShortage()
	}
	require.Equal(t, 160*time.Millisecond, s.timeLimit().Round(time.Millisecond))
}

// addStores makes the next wave go to n further stores.
func (s *sea) addStores(n int) {
	times(n, func() { s.ride([]*stream{newStream(s.t.Context(), nil)}, nil) })
}

// With too few writers for a full wave, steady readers would otherwise hold each wave until its time limit.
func TestALargeWaveWaitsOnlyForTheLastOne(t *testing.T) {
	s := newBusySea(t)
	last := s.gather(20)
	times(100, s.beginRead)
	s.addStores(8)
	s.write(100)
	require.Empty(t, s.sent())
	times(20-stragglers, func() { s.endWrite(last) })
	require.Equal(t, []int{100}, s.sent())

	s.addStores(8)
	s.write(100)
	s.time += maxWaveWait
	s.expire()
	require.Equal(t, []int{100}, s.sent())
	require.Equal(t, 1, s.setbacks, "the time limit is a setback for a wave of any size")
}

func TestAWaveDoesNotWaitForTheReadsThatWaitForIt(t *testing.T) {
	s, key := newBusySea(t), []byte("k")
	last := s.gather(largeWave - 1)
	times(largeWave-1, func() { s.endWrite(last) })
	s.ride(s.enqueue(), []keyclient.Call{{Request: &kvrpcpb.CommitRequest{StartVersion: 5, Keys: [][]byte{key}}}})
	times(stragglers+1, func() {
		s.makeWay([]keyclient.Call{{Request: &kvrpcpb.GetRequest{Version: 7, Key: key}}})
		s.beginRead()
	})
	times(stragglers+1, s.beginRead)
	s.write(10)
	require.Empty(t, s.sent())
	s.endRead()
	require.Equal(t, []int{1 + 10}, s.sent())
	require.False(t, s.fewRead(), "the next wave waits for these reads")
}

func TestFlushSendsTheLastCommits(t *testing.T) {
	s := newBusySea(t)
	s.gather(20)
	s.ride(s.enqueue(), nil)
	s.flush()
	require.Equal(t, []int{1}, s.sent())
}

func TestWhenWritesAreNotHeld(t *testing.T) {
	s := newBusySea(t)
	require.True(t, s.holdsWrites())
	s.time += shortageLasts
	require.False(t, s.holdsWrites(), "no store is short of CPU")
	s.noteShortage()
	s.endWrite(0)
	require.False(t, s.holdsWrites(), "few callers write")
}

func TestALoneWriteAfterAWaveDoesNotWait(t *testing.T) {
	s := newBusySea(t)
	wave := s.gather(manyWriters)
	times(manyWriters, func() { s.endWrite(0); s.endWrite(wave) })
	wave = s.write(1)
	require.Equal(t, []int{1}, s.sent())
	s.endWrite(wave)
	require.False(t, s.holdsWrites())
}

func TestAWriteThatHangsDelaysOneWave(t *testing.T) {
	s := newBusySea(t)
	s.gather(20)
	next := s.write(5)
	s.time += minWaveWait - 1
	s.expire()
	require.Empty(t, s.sent())
	s.time++
	s.expire()
	require.Equal(t, []int{5}, s.sent())
	times(5, func() { s.endWrite(next) })
	s.gather(5)
}

func TestTheTimeLimitOfAWaveFollowsTheLatencyOfTheLastOnes(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		latencies []time.Duration
		want      time.Duration
	}{
		"fast":       {slices.Repeat([]time.Duration{5 * ms}, 50), minWaveWait},
		"slow":       {slices.Repeat([]time.Duration{20 * ms}, 50), 80 * ms},
		"very slow":  {slices.Repeat([]time.Duration{time.Second}, 100), maxWaveWait},
		"fast again": {[]time.Duration{time.Hour, time.Hour, ms, ms, ms, ms, ms, ms}, minWaveWait},
	} {
		t.Run(name, func(t *testing.T) {
			s := newBusySea(t)
			for _, latency := range c.latencies {
				wave := s.gather(20)
				s.time += latency
				times(20-stragglers, func() { s.endWrite(wave) })
				s.time += time.Second // the stragglers do not count
				times(stragglers, func() { s.endWrite(wave) })
				s.noteShortage()
			}
			var limit time.Duration
			s.alarm = func(d time.Duration) { limit = d }
			times(stragglers+1, s.beginRead)
			s.write(1)
			require.Equal(t, c.want, limit.Round(ms))
			s.time += limit - 1
			s.expire()
			require.Empty(t, s.sent())
			s.time++
			s.expire()
			require.Equal(t, []int{1}, s.sent())
		})
	}
}

func TestACallerThatGivesUpLeavesItsWave(t *testing.T) {
	s := newBusySea(t)
	times(stragglers+1, s.beginRead)
	wave := s.write(10)
	times(9, func() { s.endWrite(wave) })
	times(stragglers+1, s.endRead)
	require.Equal(t, []int{10}, s.sent())
	s.gather(5)
}

func TestReadsThatMeetAHeldCommitEndItsWave(t *testing.T) {
	a, m, z := []byte("a"), []byte("m"), []byte("z")
	for _, c := range []struct {
		read  keyclient.Request
		meets bool
	}{
		{&kvrpcpb.GetRequest{Version: 7, Key: m}, true},
		{&kvrpcpb.GetRequest{Version: 7, Key: a}, false},
		{&kvrpcpb.BatchGetRequest{Version: 7, Keys: [][]byte{a, m}}, true},
		{&kvrpcpb.BatchGetRequest{Version: 7, Keys: [][]byte{a, z}}, false},
		{&kvrpcpb.ScanRequest{Version: 7, StartKey: a}, true},
		{&kvrpcpb.ScanRequest{Version: 7, StartKey: a, EndKey: m}, false},
		{&kvrpcpb.ScanRequest{Version: 7, StartKey: z, EndKey: m, Reverse: true}, true},
		{&kvrpcpb.ScanRequest{Version: 7, StartKey: m, EndKey: a, Reverse: true}, false},
		{&kvrpcpb.GetRequest{Version: 4, Key: m}, false},
		{&kvrpcpb.ScanRequest{Version: 4, StartKey: a}, false},
	} {
		s := newBusySea(t)
		s.ride(s.enqueue(), []keyclient.Call{{Request: &kvrpcpb.CommitRequest{StartVersion: 5, Keys: [][]byte{m}}}})
		times(manyWriters/writesPerConflict+1, func() { s.makeWay([]keyclient.Call{{Request: c.read}}) })
		require.Equal(t, c.meets, len(s.sent()) > 0, "%v", c.read)
		require.Equal(t, c.meets, len(s.riding) == 0)
	}
}

func TestRepeatedSetbacksPauseTheWaves(t *testing.T) {
	s := newBusySea(t)
	times(stragglers+1, s.beginRead)
	pauseAfterSetback := func() time.Duration {
		s.write(1)
		times(s.writers()/writesPerConflict+1, s.interrupt)
		require.Equal(t, []int{1}, s.sent())
		since := s.time
		for s.noteShortage(); !s.holdsWrites(); s.noteShortage() {
			s.time += minWaveWait
		}
		return (s.time - since) / minWaveWait
	}
	for _, want := range []time.Duration{0, 2, 6, 14, 30, 62, 126, 126} {
		require.Equal(t, want, pauseAfterSetback())
	}
	s.write(maxSetbacks * largeWave)
	s.sent()
	require.Zero(t, pauseAfterSetback(), "the waves have worked since")
}

func TestKindsOfRequests(t *testing.T) {
	background := context.WithValue(t.Context(), inBackground{}, true)
	for _, c := range []struct {
		ctx  context.Context
		req  keyclient.Request
		want kind
	}{
		{t.Context(), &kvrpcpb.BatchGetRequest{}, read},
		{t.Context(), &kvrpcpb.PrewriteRequest{}, smallWrite},
		{t.Context(), &kvrpcpb.CommitRequest{}, smallWrite},
		{background, &kvrpcpb.CommitRequest{}, rider},
		{background, &kvrpcpb.BatchRollbackRequest{}, cleanup},
		{t.Context(), &kvrpcpb.ResolveLockRequest{}, cleanup},
		{t.Context(), &kvrpcpb.CheckTxnStatusRequest{}, other},
		{t.Context(), &kvrpcpb.RawPutRequest{Value: make([]byte, smallBytes)}, other},
	} {
		require.Equal(t, c.want, kindOf(c.ctx, []keyclient.Call{{Request: c.req}}), "%T", c.req)
	}
}

// Exchange counts each kind of caller, and stops counting it also if it gives up.
func TestExchangeHoldsWritesButNoReads(t *testing.T) {
	c := &Conn{opened: time.Now()}
	c.waves.now, c.waves.alarm = func() time.Duration { return 0 }, func(time.Duration) {}
	c.waves.noteShortage()
	c.waves.size = manyWriters
	to, s := &kvrpcpb.Context{Peer: &metapb.Peer{StoreId: 1}}, new(store)
	st := newStream(t.Context(), nil)
	s.open.Store(st)
	c.stores.Store(uint64(1), s)
	ctx, giveUp := context.WithCancel(t.Context())
	ended := make(chan struct{})
	begin := func(req keyclient.Request, until func() bool) {
		go func() {
			c.Exchange(ctx, []keyclient.Call{{Request: req}})
			ended <- struct{}{}
		}()
		require.Eventually(t, until, time.Minute, time.Millisecond)
	}
	for n := int32(1); n <= stragglers+1; n++ {
		begin(&kvrpcpb.GetRequest{Context: to}, func() bool { return c.waves.reading.Load() == n })
	}
	begin(&kvrpcpb.PrewriteRequest{Context: to}, c.waves.holding.Load)
	begin(&kvrpcpb.BatchRollbackRequest{Context: to}, func() bool { return c.waves.writersInShortage() == 2 })
	require.Equal(t, 1, c.waves.conflicts)
	st.mu.Lock()
	require.Equal(t, []int{1 + stragglers + 1, 2}, []int{st.queue[0].commands, st.held[0].commands})
	st.mu.Unlock()

	giveUp()
	times(stragglers+3, func() { <-ended })
	require.Zero(t, c.waves.reading.Load())
	require.Equal(t, []int{0, 0, 0}, []int{c.waves.writing, c.waves.held, c.waves.unanswered})
}

func TestCPUBoundNeedsAShortageOfCPUAndManyWritersForEachStore(t *testing.T) {
	c, now := new(Conn), time.Minute
	c.waves.now = func() time.Duration { return now }
	connect := func(id uint64) *stream {
		s := &store{id: id}
		s.open.Store(newStream(t.Context(), nil))
		c.stores.Store(id, s)
		return s.open.Load()
	}
	connect(1)
	connect(2)
	c.waves.noteShortage()
	times(2*cpuBoundWriters-1, func() { c.waves.beginWrite(nil) })
	require.False(t, c.CPUBound())
	c.waves.beginWrite(nil)
	require.True(t, c.CPUBound())

	third := connect(3)
	require.False(t, c.CPUBound())
	third.fail(ErrClosed)
	require.True(t, c.CPUBound(), "a store without a stream does not count")

	now += shortageLasts
	require.False(t, c.CPUBound(), "no store is short of CPU")
}
