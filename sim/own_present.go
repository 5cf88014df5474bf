package sim

import (
	"bytes"
	"slices"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/sim/world"
)

// A read without a timestamp must show a snapshot of a moment during its call (T37). The client fetches a
// timestamp before the read and one after it. They are only for the history: no store learns them.

// presentReads is the probability of one more such read before a transaction of the own client.
const presentReads = 0.5

// readPresent gets a register of a group, or scans the group.
func (cl *client) readPresent(ctx *ownContext, g *group) {
	if world.Chance(cl.rng, 0.4) {
		cl.getPresent(ctx, g.keys[cl.rng.IntN(groupKeys)])
	} else {
		cl.scanPresent(ctx, g)
	}
}

// overtake reads a key that a transaction is about to write, or scans its group.
func (cl *client) overtake(ctx *ownContext, key []byte) {
	has := func(g *group) bool {
		return slices.ContainsFunc(g.keys, func(k []byte) bool { return bytes.Equal(k, key) })
	}
	at := slices.IndexFunc(cl.keys.groups, has)
	if at >= 0 && cl.keys.groups[at].use() == registers && world.Chance(cl.rng, 0.5) {
		cl.scanPresent(ctx, cl.keys.groups[at])
	} else {
		cl.getPresent(ctx, key)
	}
}

func (cl *client) userKey(key []byte) []byte { return key[len(cl.own().Bounds().Start):] }

func (cl *client) getPresent(ctx *ownContext, key []byte) {
	cl.recordPresent(ctx, func() ([][]byte, []keyclient.Row) {
		row, err := cl.own().GetPresent(ctx, cl.userKey(key))
		if err != nil {
			return nil, nil
		}
		return [][]byte{key}, []keyclient.Row{row}
	})
}

func (cl *client) scanPresent(ctx *ownContext, g *group) {
	keys := slices.Clone(g.keys)
	q := keyclient.Scan{Reverse: world.Chance(cl.rng, 0.5), Limit: pick(cl.rng, 0, 1, 3)}
	q.Range = keyrange.Range{Start: cl.userKey(keys[0]), End: keyrange.After(cl.userKey(keys[groupKeys-1]))}
	if q.Reverse {
		slices.Reverse(keys)
	}
	cl.recordPresent(ctx, func() ([][]byte, []keyclient.Row) {
		rows, ok, _ := cl.own().ScanPresent(ctx, q)
		if !ok {
			return nil, nil
		}
		if q.Limit > 0 && len(rows) == q.Limit {
			isLast := func(key []byte) bool { return bytes.Equal(cl.userKey(key), rows[q.Limit-1].Key) }
			keys = keys[:1+slices.IndexFunc(keys, isLast)]
		}
		return keys, rows
	})
}

// recordPresent adds a read to the history. read returns the keys that it has passed, and the rows of those
// that exist. It returns no keys if it has failed.
func (cl *client) recordPresent(ctx *ownContext, read func() (keys [][]byte, rows []keyclient.Row)) {
	record := cl.c.txns.history.Begin(cl.id)
	start := ctx.timestamp()
	keys, rows := read()
	until := ctx.timestamp()
	if start == 0 || until == 0 || len(keys) == 0 {
		record.Aborted()
		return
	}
	record.Started(start)
	record.Until(until)
	for _, key := range keys {
		at, value := slices.IndexFunc(rows, func(r keyclient.Row) bool { return bytes.Equal(r.Key, cl.userKey(key)) }), ""
		if at >= 0 {
			value = string(rows[at].Value)
		}
		record.Saw(string(key), value, start)
	}
	record.Committed(0)
}
