package sim

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
	control "github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/sim/history"
	"github.com/shoal-kv/shoal/sim/isolation"
	"github.com/shoal-kv/shoal/sim/world"
)

// This file has what only the clients of clusters with keyspaces do.

// createKeyspace creates the client's keyspace, like the scheduler's server for `shoal ctl keyspace create`,
// or waits until another client has created it.
func (t *thread) createKeyspace() {
	id := t.cl.keys.id
	for open := false; !open; {
		begun := t.order(func(m *control.Term, at control.Now) (save *control.Save, err error) {
			open = slices.ContainsFunc(m.Keyspaces(), func(k api.Keyspace) bool { return k.ID == id && !k.Creating })
			if !open {
				_, save, err = m.CreateKeyspace(api.NewKeyspace{Name: "neighbour"}, at)
			}
			return save, err
		})
		if begun && !open && t.divided(id) {
			t.order(func(m *control.Term, at control.Now) (*control.Save, error) { return m.OpenKeyspace(id, at) })
		}
		t.sleep(500 * time.Millisecond)
	}
	t.cl.keys.open = true
}

// divided reports whether regions begin at all boundaries of a keyspace.
func (t *thread) divided(id uint32) bool {
	divided := true
	for _, key := range control.KeyspaceBoundaries(id) {
		t.Await(func(end func()) {
			t.cl.c.sched.locate(t.cl.p, key, func(r *metapb.Region, _ *metapb.Peer) {
				divided = divided && bytes.Equal(r.GetStartKey(), key)
				end()
			})
		})
	}
	return divided
}

// tail returns an operation on the last raw keys of a keyspace, up to the start of the next one.
func (cl *client) tail() *task {
	last := cl.keys.groups[len(cl.keys.groups)-1] // has no swaps
	switch n := 2 + cl.rng.IntN(12); cl.rng.IntN(5) {
	case 0:
		return cl.deleteFrom(last)
	case 1, 2:
		return cl.anywhere(cl.scan(last.keys[0], cl.keys.end, n))
	default:
		return cl.anywhere(cl.lastPairs(n))
	}
}

// deleteFrom deletes all keys from a group on, region by region.
func (cl *client) deleteFrom(g *group) *task {
	t := &task{name: "delete range", keys: [][]byte{g.keys[0]}}
	t.attempt = func(ctx *kvrpcpb.Context, r *metapb.Region) attempt {
		from, to := t.keys[0], cl.keys.end
		more := len(r.EndKey) > 0 && bytes.Compare(r.EndKey, to) < 0
		if more {
			to = r.EndKey
		}
		var cells []history.Cell
		// The group may be replaced by the next one before the request arrives.
		for _, key := range append(cl.keys.between(from, to), cl.keys.newGroup(g.slot, g.generation+1).keys...) {
			if bytes.Compare(key, to) < 0 {
				cells = append(cells, history.Cell{Key: string(key)})
			}
		}
		op := cl.c.history.Write(cl.id, cells...)
		return attempt{&kvrpcpb.RawDeleteRangeRequest{Context: ctx, StartKey: from, EndKey: to}, op, func(any) {
			op.Wrote()
			cl.saw(cells...)
			t.keys = nil
			if more {
				t.keys = [][]byte{to}
			}
		}}
	}
	return t
}

// lastPairs reads the last pairs of the keyspace's last region, in descending order.
func (cl *client) lastPairs(limit int) *task {
	t := &task{name: "reverse scan", keys: [][]byte{append(slices.Clone(cl.keys.start), 0xff)}}
	t.attempt = func(ctx *kvrpcpb.Context, r *metapb.Region) attempt {
		op, from := cl.c.history.Read(cl.id), cl.keys.start
		if bytes.Compare(from, r.StartKey) < 0 {
			from = r.StartKey
		}
		req := &kvrpcpb.RawScanRequest{
			Context: ctx, StartKey: cl.keys.end, EndKey: cl.keys.start, Limit: uint32(limit), Reverse: true,
		}
		return attempt{req, op, func(resp any) {
			pairs := resp.(*kvrpcpb.RawScanResponse).Kvs
			cl.checkKeys(pairs)
			if len(pairs) == limit {
				from = pairs[limit-1].Key
			}
			cells := cellsOf(cl.keys.between(from, cl.keys.end), pairs)
			op.Saw(cells)
			cl.saw(cells...)
			t.keys = nil
		}}
	}
	return t
}

// tail reads the last keys of the clients, and all that follow them which the clients may see.
func (x *transaction) tail() {
	from := string(x.cl.keys.groups[len(x.cl.keys.groups)-1].keys[0])
	x.scan(span{from, string(x.cl.keys.end)}, 1+x.cl.rng.IntN(9), world.Chance(x.cl.rng, 0.5))
}

// trespass sends a request for a key of the other API version, or, with grants, of another keyspace. A store
// must reject it.
func (x *transaction) trespass() {
	key, version := string(keyspace.Prefix(keyspace.Txn, keyspace.Default)), x.at
	refusal := "Key mode mismatched with the request mode"
	if k := x.cl.keys; k.version == keyspace.V2 && x.cl.c.cfg.Grants {
		key, refusal = string(keyspace.Prefix(keyspace.Txn, k.id^1)), "permission denied"
	} else if k.version == keyspace.V2 {
		key = lastOfV1
	}
	write := world.Chance(x.cl.rng, 0.5)
	answer, _, _ := x.send(keyRequest{name: "request of the wrong version", keys: []string{key}, build: func(
		ctx *kvrpcpb.Context, _ *metapb.Region, _ [][]byte,
	) proto.Message {
		if !write {
			return &kvrpcpb.GetRequest{Context: ctx, Key: []byte(key), Version: version}
		}
		return &kvrpcpb.PrewriteRequest{
			Context: ctx, PrimaryLock: []byte(key), StartVersion: version, TxnSize: math.MaxUint64,
			Mutations: []*kvrpcpb.Mutation{{Key: []byte(key), Value: []byte("wrong")}},
		}
	}})
	if answer != nil && !strings.Contains(answer.String(), refusal) {
		x.cl.c.violate("client %d of version %s may use the key %q: %s", x.cl.id, x.cl.keys.version, key, answer)
	}
}

// neighbour returns a client of transactions in another keyspace, or nil.
func (cl *client) neighbour() *client {
	for _, other := range cl.c.clients {
		if k := other.keys; k != cl.keys && k.txn && k.open && k.version == keyspace.V2 && cl.keys.version == keyspace.V2 {
			return other
		}
	}
	return nil
}

// twins performs two large transactions with the same start timestamp, one of them in the keyspace of another
// client. Both clients die after the commit of their primary keys, and then a backup resolves the locks.
func (t *thread) twins(other *client) {
	history := t.cl.c.txns.history
	records := []*isolation.Txn{history.Begin(t.cl.id), history.Begin(other.id)}
	start, running := t.timestamp(), 2
	other.stamp = max(other.stamp, start)
	t.Await(func(end func()) {
		for i, cl := range []*client{t.cl, other} {
			cl.spawn(cl.timeout, func(t *thread) {
				x := t.beginAt(records[i], start)
				if x.abandons = true; !x.failed {
					x.large()
				}
				x.commit()
				if running--; running == 0 {
					cl.p.Soon(0, end)
				}
			})
		}
	})
	t.cl.c.txns.settle()
}
