package sim

import (
	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/world"
)

// keyRequest is a transaction's request. It is sent to the region of its first key.
type keyRequest struct {
	name string
	keys []string
	// at is the stored key that selects the region, or nil. If it is set, the request has no keys.
	at []byte
	// reads is set if any replica may answer, and once if the request never arrives twice.
	reads, once bool
	// build returns the message for those of the keys that are in the region.
	build func(ctx *kvrpcpb.Context, r *metapb.Region, keys [][]byte) proto.Message
}

// send sends a request until it has an answer, and returns the answer with the keys to which it applies, and
// the others. The answer is nil if there is none in time. Then a change may be applied, now or later.
func (t *thread) send(q keyRequest) (answer proto.Message, in, rest []string) {
	for {
		answer, in, rest = t.exchange(q)
		if !t.careless || answer == nil || !world.Chance(t.cl.rng, carelessLosses) {
			return answer, in, rest
		}
		if world.Chance(t.cl.rng, 0.2) { // otherwise the client repeats the request
			return nil, nil, nil
		}
	}
}

// exchange is send for a client that loses no answer.
func (t *thread) exchange(q keyRequest) (answer proto.Message, in, rest []string) {
	k := &task{name: q.name, keys: [][]byte{q.at}}
	if q.at == nil {
		k.keys = [][]byte{keys.EncodeBytes(nil, []byte(q.keys[0]))}
	}
	switch {
	case q.reads:
		t.cl.anywhere(k)
	case q.once:
	case t.careless:
		k.echoes = carelessEchoes
	default:
		k.echoes = t.cl.c.txns.echoes
	}
	k.attempt = func(ctx *kvrpcpb.Context, r *metapb.Region) attempt {
		var inside [][]byte
		var here, elsewhere []string
		for _, key := range q.keys {
			if region.Contains(r, keys.EncodeBytes(nil, []byte(key))) {
				inside, here = append(inside, []byte(key)), append(here, key)
			} else {
				elsewhere = append(elsewhere, key)
			}
		}
		return attempt{q.build(ctx, r, inside), nil, func(resp any) {
			answer, in, rest = resp.(proto.Message), here, elsewhere
			k.keys = nil
		}}
	}
	t.Await(func(end func()) {
		e := &errand{cl: t.cl, task: k, deadline: t.deadline, done: func(bool) { end() }}
		e.step()
	})
	return answer, in, rest
}
