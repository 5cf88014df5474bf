package sim

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/storage/purge"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	control "github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// In some runs with keyspaces, a further team comes and goes. Its administrator creates a keyspace, which the
// team fills, limits it, deletes it, and creates the next one with the same name. The team continues to send
// requests throughout. tenant_check.go has what must hold meanwhile; the histories of the other clients show
// that their keys are not affected.

const (
	tenantID   = 235
	tenantName = "tenant"
	// tenantKeys are written before the keyspace gets tenantLimits, and exceed its quota.
	tenantKeys = 8
	// tenantPatience limits one request. The tenant then continues with the next one.
	tenantPatience = 3 * time.Second
	purgeEvery     = 500 * time.Millisecond
)

var tenantLimits = registration.KeyspaceLimits{Space: 200, Requests: 4, ReadBandwidth: 200, WriteBandwidth: 200}

// tenant is that team and its administrator.
type tenant struct {
	*client
	// ids are those of its keyspaces, the present one last.
	ids []uint32
	// doomed has the keyspaces whose keys the schedulers may have decided to delete, each with the stores that
	// were silent then.
	doomed map[uint32][]uint64
}

// hasTenant reports whether the run has a tenant. Its writes are in no history, so no watcher may see them.
func (c *Config) hasTenant() bool { return c.Keyspaces && c.Tenant && !c.Watched }

func (c *Cluster) startTenant() {
	x := &tenant{
		client: &client{c: c, id: tenantID, p: c.w.NewProcess(tenantID, tenantName), rng: c.w.Rand(tenantName), busy: true},
		doomed: make(map[uint32][]uint64),
	}
	c.tenant = x
	x.p.Start()
	x.spawn(1<<62, func(t *thread) {
		for slices.ContainsFunc(c.spaces, func(k *keySpace) bool { return !k.open }) { // they expect certain IDs
			t.sleep(time.Second)
		}
		for !x.resting {
			x.live(t)
		}
		x.busy = false
	})
}

// live is the life of one keyspace. Once the run ends, the tenant only deletes it.
func (x *tenant) live(t *thread) {
	id := x.create(t)
	var written []int
	for i := 0; i < tenantKeys && !x.resting; i++ {
		if resp, ok := x.put(t, id, i).(*kvrpcpb.RawPutResponse); ok && resp.Error == "" {
			written = append(written, i)
		}
	}
	if x.c.cfg.Txn && !x.resting {
		x.leaveLock(t, id)
	}
	x.insist(t, func(m *control.Term, _ control.Now) (*control.Save, error) {
		return m.LimitKeyspace(tenantName, api.SetLimits(tenantLimits))
	})
	until := x.c.w.Now() + world.Time(world.Between(x.rng, time.Second, 15*time.Second))
	for x.c.w.Now() < until && !x.resting {
		x.use(t, id, written)
	}
	for _, state := range []api.KeyspaceState{api.KeyspaceDisabled, api.KeyspaceArchived} {
		x.insist(t, func(m *control.Term, at control.Now) (*control.Save, error) {
			if k, ok := keyspaceWith(m, id); !ok || k.State == api.KeyspaceArchived { // an answer was lost
				return nil, nil
			}
			return m.SetKeyspaceState(tenantName, state, at)
		})
	}
	for listed := true; listed; {
		x.use(t, id, nil)
		x.insist(t, func(m *control.Term, _ control.Now) (*control.Save, error) {
			_, listed = keyspaceWith(m, id)
			return nil, nil
		})
	}
	x.c.result.Counts.DeletedKeyspaces++
}

func keyspaceWith(m *control.Term, id uint32) (api.Keyspace, bool) {
	for _, k := range m.Keyspaces() {
		if k.ID == id {
			return k, true
		}
	}
	return api.Keyspace{}, false
}

// insist repeats a change until a scheduler confirms it.
func (x *tenant) insist(t *thread, change func(*control.Term, control.Now) (*control.Save, error)) {
	for !t.order(change) {
		t.sleep(200 * time.Millisecond)
	}
}

// create creates the next keyspace. It is opened at once: a deletion must also work in a region that is not
// divided at the boundaries yet.
func (x *tenant) create(t *thread) (id uint32) {
	x.insist(t, func(m *control.Term, at control.Now) (save *control.Save, err error) {
		id, save, err = m.CreateKeyspace(api.NewKeyspace{Name: tenantName}, at)
		return save, err
	})
	if slices.Contains(x.ids, id) {
		x.c.violate("a new keyspace gets the ID %d of a deleted one", id)
	}
	x.ids = append(x.ids, id)
	x.insist(t, func(m *control.Term, at control.Now) (*control.Save, error) { return m.OpenKeyspace(id, at) })
	return id
}

// tenantKey returns a key that has the form of the clients' keys.
func tenantKey(mode keyspace.Mode, id uint32, i int) []byte {
	return fmt.Appendf(keyspace.Prefix(mode, id), "g02.%03d/0", i)
}

func (x *tenant) put(t *thread, id uint32, i int) any {
	key := tenantKey(keyspace.Raw, id, i)
	return x.ask(t, key, func(ctx *kvrpcpb.Context) proto.Message {
		return &kvrpcpb.RawPutRequest{Context: ctx, Key: key, Value: bytes.Repeat([]byte{'t'}, 50)}
	})
}

// leaveLock begins a transaction and abandons it. Its value is too long to be part of the lock.
func (x *tenant) leaveLock(t *thread, id uint32) {
	key, start := tenantKey(keyspace.Txn, id, 0), t.within(tenantPatience).timestamp()
	if start == 0 {
		return
	}
	x.ask(t, key, func(ctx *kvrpcpb.Context) proto.Message {
		return &kvrpcpb.PrewriteRequest{
			Context: ctx, PrimaryLock: key, StartVersion: start, LockTtl: 1000,
			Mutations: []*kvrpcpb.Mutation{{Key: key, Value: bytes.Repeat([]byte{'t'}, 300)}},
		}
	})
}

// use sends a request, sometimes to an earlier keyspace. written are keys that must exist.
func (x *tenant) use(t *thread, id uint32, written []int) {
	t.sleep(world.Between(x.rng, 50*time.Millisecond, 300*time.Millisecond))
	if world.Chance(x.rng, 0.1) {
		id, written = pick(x.rng, x.ids...), nil
	}
	i := x.rng.IntN(tenantKeys)
	switch key := tenantKey(keyspace.Raw, id, i); x.rng.IntN(3) {
	case 0:
		x.put(t, id, tenantKeys+i)
	case 1:
		key = tenantKey(keyspace.Raw, id, tenantKeys+i)
		x.ask(t, key, func(ctx *kvrpcpb.Context) proto.Message { return &kvrpcpb.RawDeleteRequest{Context: ctx, Key: key} })
	default:
		get := func(ctx *kvrpcpb.Context) proto.Message { return &kvrpcpb.RawGetRequest{Context: ctx, Key: key} }
		if resp, ok := x.ask(t, key, get).(*kvrpcpb.RawGetResponse); ok && resp.NotFound && slices.Contains(written, i) {
			x.c.violate("the key %q of keyspace %d is lost before its deletion", key, id)
		}
	}
}

// ask sends a request to the leader of a key's region, until it has an answer without a region error. It
// returns nil after tenantPatience.
func (x *tenant) ask(t *thread, key []byte, build func(*kvrpcpb.Context) proto.Message) (resp any) {
	c, id := x.c, uint32(keyspace.SpaceOf(key, true))
	for t = t.within(tenantPatience); ; {
		t.Await(func(end func()) {
			c.sched.locate(x.p, c.stored(key), func(r *metapb.Region, leader *metapb.Peer) {
				s := c.storeWith(leader.GetStoreId())
				if resp = nil; r == nil || leader == nil || s == nil {
					end()
					return
				}
				req := build(&kvrpcpb.Context{
					RegionId: r.Id, RegionEpoch: r.RegionEpoch, Peer: leader, ApiVersion: keyspace.V2, KeyspaceId: id,
				})
				x.note(req)
				c.call(x.p, s.p, answerTimeout, func(answer func(any)) { s.front.handle(req, answer) },
					func(got any) { resp = got; end() })
			})
		})
		if got, ok := resp.(interface{ GetRegionError() *errorpb.Error }); ok && got.GetRegionError() == nil {
			if put, ok := resp.(*kvrpcpb.RawPutResponse); ok && strings.Contains(put.Error, "is full") {
				c.result.Counts.OverQuota++
			}
			return resp
		}
		if x.resting || !t.sleep(200*time.Millisecond) {
			return nil
		}
	}
}

// purgeKeyspaces regularly deletes the keys of deleted keyspaces in the regions that the store leads.
func (f *front) purgeKeyspaces() {
	found, _ := purge.Look(f.s.opened.Data, &f.s.cluster, f.s.leading) // a disk that fails ends its store
	f.purged = found.Purged
	for _, d := range found.Deletions {
		f.storage.Write(context.Background(), d.Target, 0, d.Writes, func(error) {})
	}
	f.s.pump()
	f.s.p.After(purgeEvery, f.purgeKeyspaces)
}
