package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// In a run with Config.ChangesKind, an administrator keeps asking the cluster to give up its kind of data, or
// to get keyspaces. Meanwhile one client for each of kindWrites writes its key and deletes it again, so the
// cluster is often empty, and writes race with the changes. dataKind.judge checks the outcome.

// kindFaults are the nemeses of such a run. The others move data between stores, which only the schedulers
// do in a real cluster, and never during a change.
var kindFaults = []string{
	"kill", "suspend", "partition", "cut", "flap", "clog", "loss", "duplicate", "reorder", "distance", "drift", "ticks",
	"stall", "slow", "hang", "late", "transfer", "scheduler",
}

// SetChangesKind makes the run one in which the cluster changes its kind of data.
func (c *Config) SetChangesKind() {
	c.SetTxn(false)
	c.ChangesKind, c.Keyspaces, c.TTL, c.Duration = true, false, false, 2*time.Minute
	maps.DeleteFunc(c.Faults, func(name string, _ float64) bool { return !slices.Contains(kindFaults, name) })
}

// kindWrite is a key that only clients of one kind of data write. A transaction only locks its key, because a
// pessimistic lock leaves no record when it is rolled back.
type kindWrite struct {
	kind        registration.Data
	key, stored []byte
}

var kindWrites = []kindWrite{
	{registration.RawData, []byte("k"), []byte("k")},
	encodedWrite(registration.TxnData, []byte("a")),
	encodedWrite(registration.TxnData, []byte("x1")), // would belong to a keyspace
	encodedWrite(registration.KeyspaceData, append(keyspace.Prefix(keyspace.Raw, keyspace.Default), 'k')),
}

func encodedWrite(kind registration.Data, key []byte) kindWrite {
	return kindWrite{kind, key, keys.EncodeBytes(nil, key)}
}

// fits reports whether the key may exist in a cluster of a kind.
func (w kindWrite) fits(held registration.Data) bool {
	return w.kind == held || held.Serves(w.kind) && !keyspace.Overlaps(w.key, append(slices.Clip(w.key), 0))
}

func (w kindWrite) request(ctx *kvrpcpb.Context, remove bool) request.Request {
	if w.kind == registration.KeyspaceData {
		ctx.ApiVersion = keyspace.V2
	}
	switch locks := w.kind == registration.TxnData; {
	case locks && remove:
		return &kvrpcpb.PessimisticRollbackRequest{Context: ctx, Keys: [][]byte{w.key}, StartVersion: 1, ForUpdateTs: 1}
	case locks:
		return &kvrpcpb.PessimisticLockRequest{
			Context: ctx, Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: w.key}}, PrimaryLock: w.key,
			StartVersion: 1, ForUpdateTs: 1, LockTtl: 1000,
		}
	case remove:
		return &kvrpcpb.RawDeleteRequest{Context: ctx, Key: w.key}
	}
	return &kvrpcpb.RawPutRequest{Context: ctx, Key: w.key, Value: []byte("v")}
}

// kindClients is the first ID of these processes.
const kindClients = 240

// changeKinds performs the part of a run after its set-up.
func (c *Cluster) changeKinds(steps []Step) {
	resting := false
	c.startKindClient(0, func(t *thread) {
		for t.sleep(world.Between(t.cl.rng, 0, 10*time.Second)) && !resting {
			t.changeKind()
		}
	})
	for i, w := range kindWrites {
		c.startKindClient(i+1, func(t *thread) {
			for t.sleep(world.Between(t.cl.rng, 0, 4*time.Second)) {
				t.sendKind(w, false)
				t.sleep(world.Between(t.cl.rng, 0, pick(t.cl.rng, time.Second/10, time.Second/10, 4*time.Second)))
				for !t.sendKind(w, true) {
					t.sleep(maxBackoff)
				}
			}
		})
	}
	c.endure(steps)
	resting = true
	healed, written := c.w.Now(), c.result.Counts.Answered
	// The attempt in progress must end, and then some client must be served.
	unsettled := func() bool {
		if t := c.sched.leading(); t == nil || t.m.DataState().Changing || t.m.DataState().Becomes != "" {
			written = c.result.Counts.Answered
		}
		return c.result.Counts.Answered == written
	}
	c.w.RunWhile(healed+world.Time(2*recovery), unsettled)
	if unsettled() && !c.w.Halted() {
		c.violate("the cluster serves no kind of data %s after healing", 2*recovery)
	}
	c.result.Healed = time.Duration(c.w.Now() - healed)
}

func (c *Cluster) startKindClient(i int, body func(*thread)) {
	name := fmt.Sprintf("kind-client-%d", i)
	cl := &client{c: c, id: kindClients + i, p: c.w.NewProcess(kindClients+i, name), rng: c.w.Rand(name)}
	cl.p.Start()
	cl.spawn(1<<62, body)
}

// changeKind asks the schedulers for a change. They refuse one that does not suit the present kind.
func (t *thread) changeKind() {
	begin := pick(t.cl.rng, (*machine.Term).ForgetData, (*machine.Term).ReserveKeyspaces)
	t.Await(func(end func()) {
		t.cl.c.sched.client(t.cl.p).call(attemptBy, func(term *schedulerTerm, answer func(any)) {
			term.change(func(at machine.Now) (*machine.Save, error) { return begin(term.m, at) }, func(error) { answer(true) })
		}, func(any) { end() })
	})
}

// sendKind writes or deletes a key at its region's leader. It reports whether the answer is final.
func (t *thread) sendKind(w kindWrite, remove bool) (final bool) {
	c := t.cl.c
	v, at := c.leadership(w.stored)
	if v == nil || at == nil {
		return false
	}
	req := w.request(&kvrpcpb.Context{
		RegionId: v.Region.Id, RegionEpoch: v.Region.RegionEpoch, Peer: region.FindPeerOn(v.Region, at.id),
		MaxExecutionDurationMs: uint64(answerTimeout.Milliseconds()),
	}, remove)
	c.result.Counts.Operations++
	t.Await(func(end func()) {
		c.call(t.cl.p, at.p, answerTimeout, func(answer func(any)) { at.front.handle(req, answer) }, func(res any) {
			resp, answered := res.(interface{ GetRegionError() *errorpb.Error })
			if final = answered && resp.GetRegionError() == nil; final && succeeded(res) {
				c.result.Counts.Answered++
			}
			end()
		})
	})
	return final
}

// succeeded reports whether a response to kindWrite.request has no error of its own type.
func succeeded(resp any) bool {
	if raw, ok := resp.(interface{ GetError() string }); ok {
		return raw.GetError() == ""
	}
	return len(resp.(interface{ GetErrors() []*kvrpcpb.KeyError }).GetErrors()) == 0
}

// advanceKindChange performs the schedulers' next step in a change, and counts the changes that succeed.
func (t *schedulerTerm) advanceKindChange() {
	for _, finish := range []func(machine.Now) (*machine.Save, error){t.m.FinishForgetting, t.m.FinishReserving} {
		before, ends := t.m.DataState().Kind, false
		t.change(func(at machine.Now) (save *machine.Save, err error) {
			save, err = finish(at)
			ends = save != nil
			return save, err
		}, func(err error) {
			if err == nil && ends && t.m.DataState().Kind != before {
				t.s.g.c.result.Counts.KindChanges++
			}
		})
	}
}
