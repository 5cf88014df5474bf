package sim

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/ingest"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/rawkv"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/sim/history"
	"github.com/shoal-kv/shoal/sim/world"
)

// A bulk load writes some keys like a batch of puts, but as tables: first it sends the rows to the stores of
// all peers, then it asks the leader to make the tables visible. In the history it is one write, which begins
// before the tables are written. Any faults may occur between these steps, and between two attempts.

// rows are the rows of a load for one region. They are used in place of a request, and are never encoded.
type rows struct {
	proto.Message
	id       []byte
	list     []ingest.Row
	ttl, now uint64
	context  *kvrpcpb.Context
	// version is the commit timestamp of transactions' rows, and 0 for raw ones.
	version uint64
}

func (cl *client) load(keys [][]byte) *task {
	t := &task{name: "load", keys: keys}
	t.attempt = func(ctx *kvrpcpb.Context, r *metapb.Region) attempt {
		in, rest := inside(r, t.keys)
		id := binary.BigEndian.AppendUint64([]byte{byte(cl.id)}, uint64(cl.values))
		load := &rows{id: id, now: timestamp.Compose(1, 0), context: ctx}
		if load.ttl = cl.lifetime(); load.ttl > 0 { // the store counts the TTL from load.now, which is in 1970
			load.ttl += uint64(cl.p.Wall().Unix())
		}
		var cells []history.Cell
		for _, key := range in {
			cell := history.Cell{Key: string(key)}
			if !world.Chance(cl.rng, 0.2) {
				cell.Value = cl.value()
			}
			cells = append(cells, cell)
			load.list = append(load.list, ingest.Row{Key: key, Value: []byte(cell.Value), Delete: cell.Value == ""})
		}
		op := cl.c.history.Write(cl.id, cells...)
		return attempt{load, op, func(any) {
			op.Wrote()
			cl.saw(cells...)
			t.keys = rest
		}}
	}
	return t
}

// loadAnswer is the answer to both requests of a load.
type loadAnswer struct {
	tables []storage.Table
	failed request.Failure
}

func (a *loadAnswer) GetRegionError() *errorpb.Error { return a.failed.Region }

// to returns the answer as kv/server sends it to a client of these keys.
func (a *loadAnswer) to(k *keySpace) *loadAnswer {
	c, mode := new(kvrpcpb.Context), keyspace.Raw
	k.describe(c)
	if k.txn {
		mode = keyspace.Txn
	}
	return &loadAnswer{a.tables, a.failed.For(request.ClientOf(c, mode))}
}

func (a *loadAnswer) GetError() string { return a.failed.Text }

// writeTables sends the rows of an attempt to all peers, and then asks the leader to ingest the tables. If
// the first step fails, the load has no effect.
func (e *errand) writeTables(r *cachedRegion, a attempt, load *rows, leader *store) {
	c, left := e.cl.c, len(r.Peers)
	var tables []storage.Table
	var failed any
	for _, peer := range r.Peers {
		at := storage.Target{RegionID: r.Id, PeerID: peer.Id, StoreID: peer.StoreId, Epoch: r.RegionEpoch}
		answered := func(resp any) {
			got, ok := resp.(*loadAnswer)
			if ok && got.failed == (request.Failure{}) {
				tables = got.tables
			} else if failed == nil {
				failed = &loadAnswer{failed: request.Failure{Region: &errorpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{}}}}
				if ok {
					failed = resp
				}
			}
			if left--; left > 0 {
				return
			}
			if failed != nil {
				e.received(r, a, failed)
				return
			}
			e.ingest(r, a, leader, tables)
		}
		s := c.storeWith(peer.StoreId)
		if s == nil {
			e.cl.p.Soon(0, func() { answered(nil) })
			continue
		}
		c.call(e.cl.p, s.p, answerTimeout, func(answer func(any)) {
			s.front.writeTables(at, load, func(resp any) { answer(resp.(*loadAnswer).to(e.cl.keys)) })
		}, answered)
	}
}

// ingest asks the leader to make tables visible. After a success, the same request may arrive again later,
// and must change nothing. Sometimes a follower's disk has lost its tables: this follower must not continue
// without them.
func (e *errand) ingest(r *cachedRegion, a attempt, leader *store, tables []storage.Table) {
	at := storage.Target{RegionID: r.Id, PeerID: e.lastPeer.Id, StoreID: e.lastPeer.StoreId, Epoch: r.RegionEpoch}
	ask := func(done func(any)) {
		e.cl.c.call(e.cl.p, leader.p, answerTimeout, func(answer func(any)) {
			leader.front.ingest(at, tables, func(resp any) { answer(resp.(*loadAnswer).to(e.cl.keys)) })
		}, done)
	}
	if peer := r.Peers[e.cl.rng.IntN(len(r.Peers))]; peer.Id != e.lastPeer.Id && len(r.Peers) > 2 {
		if s := e.cl.c.storeWith(peer.StoreId); s != nil && world.Chance(e.cl.rng, 0.1) {
			s.disk.LoseTables(tables[0].ID)
		}
	}
	ask(func(resp any) {
		if got, ok := resp.(*loadAnswer); ok && got.failed == (request.Failure{}) && world.Chance(e.cl.rng, 0.3) {
			e.cl.p.After(world.Between(e.cl.rng, 0, longestEcho), func() { ask(func(any) {}) })
		}
		e.received(r, a, resp)
	})
}

// writeTables creates tables with a load's rows on this store.
func (f *front) writeTables(at storage.Target, load *rows, answer func(any)) {
	to, err := f.storage.WriteTables(at, load.id)
	if err != nil {
		answer(&loadAnswer{failed: request.NewFailure(err, at.RegionID)})
		return
	}
	defer to.Discard()
	made := ingest.Rows{Rules: rawkv.RulesFor(&f.rules, load.context)}
	for _, row := range load.list {
		if load.version > 0 {
			err = made.Version(to, row, load.version)
		} else {
			err = made.Raw(to, engine.Default, row, load.ttl, load.now)
		}
		if err != nil {
			break
		}
	}
	var tables []storage.Table
	if err == nil {
		tables, err = to.Finish()
	}
	if err != nil { // the disk fails
		return
	}
	answer(&loadAnswer{tables: tables})
}

func (f *front) ingest(at storage.Target, tables []storage.Table, answer func(any)) {
	f.executor.Bypass()
	f.storage.Ingest(context.Background(), at, tables, func(err error) {
		f.executor.EndBypass()
		if err == nil {
			f.s.c.result.Counts.Ingests++
		}
		answer(&loadAnswer{failed: request.NewFailure(err, at.RegionID)})
	})
	f.s.pump()
}

const (
	forgottenAfter = machine.Instant(20 * time.Second)
	tableSweep     = 500 * time.Millisecond
)

// collectTables periodically removes tables that no request will ingest any more.
func (f *front) collectTables() {
	if err := f.storage.CollectTables(); err != nil {
		f.s.c.violate("store %d cannot remove tables: %v", f.s.id, err)
	}
	f.s.p.After(tableSweep, f.collectTables)
}
