package sim

import (
	"bytes"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/sim/isolation"
	"github.com/shoal-kv/shoal/sim/world"
)

// Some transactions use Shoal's own client, on the same keys as the imitated clients of TiKV. They must be
// strictly serializable (T30). The simulator records by itself what each of them has read, so a read that the
// client forgets to validate is still in the history.

// ownTxn is one attempt of such a transaction. Its keys are those of the history, with their prefix.
type ownTxn struct {
	ctx    *ownContext
	cl     *client
	txn    *keyclient.Txn
	record *isolation.Txn
	at     uint64
	// read has the keys that were read from the snapshot, and writes the changes so far.
	read   map[string]bool
	writes map[string]keyclient.Write
	err    error
}

// own returns the client's instance of Shoal's own client.
func (cl *client) own() *keyclient.Client {
	if cl.ownClient == nil {
		// No simulated key has a binding, so the client never calls its store of leases.
		config := keyclient.Config{Version: cl.keys.version, Keyspace: cl.keys.id, Leases: struct{ lease.Store }{}}
		cl.ownClient = keyclient.New(ownEnv{cl}, config)
	}
	return cl.ownClient
}

// transactOwn performs a transaction, or a rush of them. It reports whether it knows the outcome.
func (t *thread) transactOwn() (decided bool) {
	if world.Chance(t.cl.rng, rushes) {
		return t.rush()
	}
	for world.Chance(t.cl.rng, presentReads) {
		t.cl.readPresent(t.ownContext(), t.cl.registers())
	}
	return t.attemptOwn((*ownTxn).work)
}

// attemptOwn performs a transaction, and begins it again after a rollback.
func (t *thread) attemptOwn(work func(*ownTxn)) (decided bool) {
	const attempts = 3
	ctx := t.ownContext()
	for n := 0; ; n++ {
		x := t.cl.beginOwn(ctx)
		if x.err == nil {
			work(x)
			x.mayGiveUp(quitters)
			x.mayBeOvertaken()
		}
		x.commit(n > 0)
		if !errcode.RolledBack(x.err) || n == attempts-1 {
			return !x.record.Open()
		}
	}
}

// beginOwn begins a transaction, and gets its timestamp.
func (cl *client) beginOwn(ctx *ownContext) *ownTxn {
	x := &ownTxn{
		ctx: ctx, cl: cl, txn: cl.own().Begin(), record: cl.c.txns.history.Begin(cl.id),
		read: make(map[string]bool), writes: make(map[string]keyclient.Write),
	}
	x.at, x.err = x.txn.Timestamp(ctx)
	return x
}

// overtaken is the share of the transactions with writes that a younger reader overtakes.
const overtaken = 0.3

// mayBeOvertaken lets a younger transaction read a key that this one is about to write. The commit must then
// be above that reader, although the stores of the other keys know nothing of it (T34), and although the
// reader may have no timestamp (T37).
func (x *ownTxn) mayBeOvertaken() {
	if x.err != nil || len(x.writes) == 0 || !world.Chance(x.cl.rng, overtaken) {
		return
	}
	key := pick(x.cl.rng, slices.Sorted(maps.Keys(x.writes))...)
	if isLoaded(key) { // the history does not know its values
		return
	}
	if len(x.writes) == 1 || world.Chance(x.cl.rng, 0.3) {
		x.cl.overtake(x.ctx, []byte(key))
		return
	}
	x.letYoungerRead([]byte(key))
}

// letYoungerRead reads a key in a new transaction.
func (x *ownTxn) letYoungerRead(key []byte) {
	reader := x.cl.beginOwn(x.ctx)
	if reader.err == nil {
		reader.get(key)
	}
	reader.commit(false)
}

// changeOneRegister reads and writes the first register of a group, which a younger transaction reads too. It
// leaves no lock, so many of its kind run in a short time, and the store must choose each commit timestamp
// (T7).
func (x *ownTxn) changeOneRegister() {
	key := pick(x.cl.rng, x.cl.allRegisters()...).keys[0]
	x.get(key)
	if x.err == nil {
		x.letYoungerRead(key)
		x.putRegister(key)
	}
}

func (cl *client) allRegisters() []*group {
	return slices.DeleteFunc(slices.Clone(cl.keys.groups), func(g *group) bool { return g.use() != registers })
}

func (x *ownTxn) prefix() []byte { return x.cl.own().Bounds().Start }

func (x *ownTxn) user(key string) []byte { return []byte(key[len(x.prefix()):]) }

// saw records a value that the transaction has seen, unless it is its own write.
func (x *ownTxn) saw(key, value string) {
	if w, own := x.writes[key]; !own {
		x.read[key] = true
		x.record.Saw(key, value, x.at)
	} else if string(w.Value) != value {
		x.cl.c.violate("client %d has written %q to %s, and reads %q", x.cl.id, w.Value, key, value)
	}
}

func (x *ownTxn) get(keys ...[]byte) (values []string) {
	rows := make([]keyclient.Row, len(keys))
	for i, key := range keys {
		rows[i].Key = x.user(string(key))
	}
	x.err = x.txn.Fill(x.ctx, rows)
	for i, row := range rows {
		if values = append(values, string(row.Value)); x.err == nil {
			x.saw(string(keys[i]), values[i])
		}
	}
	return values
}

// scan reads a group in one direction, and may stop early. It has then read the absent keys that it has
// passed.
func (x *ownTxn) scan(g *group) {
	order := slices.Clone(g.keys)
	q := keyclient.Scan{Reverse: world.Chance(x.cl.rng, 0.5), Limit: pick(x.cl.rng, 0, 0, 1, 3)}
	q.Range = keyrange.Range{Start: x.user(string(order[0])), End: keyrange.After(x.user(string(order[groupKeys-1])))}
	if q.Reverse {
		slices.Reverse(order)
	}
	rows, stopped := 0, false
	x.err = x.txn.Scan(x.ctx, q, func(row keyclient.Row) bool {
		key := slices.Concat(x.prefix(), row.Key)
		for ; len(order) > 0 && !bytes.Equal(order[0], key); order = order[1:] {
			x.saw(string(order[0]), "")
		}
		if len(order) == 0 {
			x.cl.c.violate("client %d: a scan returns %s out of order", x.cl.id, key)
			return false
		}
		x.saw(string(key), string(row.Value))
		order, rows = order[1:], rows+1
		stopped = world.Chance(x.cl.rng, 0.2)
		return !stopped
	})
	if x.err == nil && !stopped && (q.Limit == 0 || rows < q.Limit) {
		for _, key := range order {
			x.saw(string(key), "")
		}
	}
}

// put changes a key; an empty value deletes it.
func (x *ownTxn) put(key []byte, value string) {
	w := keyclient.Write{Op: atomicpb.Delete, Key: x.user(string(key))}
	if value != "" {
		w.Op, w.Value = atomicpb.Put, []byte(value)
	}
	x.writes[string(key)] = w
	x.err = x.txn.Write(w)
}

// work draws the operations. Most transactions also read registers that they do not write, which snapshot
// isolation would not protect.
func (x *ownTxn) work() {
	if world.Chance(x.cl.rng, 0.03) { // a slow program: gc may have deleted what it reads
		x.ctx.sleep(world.Between(x.cl.rng, 0, longThought))
	}
	if world.Chance(x.cl.rng, spreads) {
		x.spread()
		return
	}
	g := x.cl.group()
	if world.Chance(x.cl.rng, 0.4) {
		x.look(x.cl.registers())
	}
	switch key := g.keys[x.cl.rng.IntN(groupKeys)]; {
	case world.Chance(x.cl.rng, 0.4) || g.use() == registers:
		x.skew()
	case g.use() == accounts:
		x.transfer(g)
	case g.use() == counters && world.Chance(x.cl.rng, 0.5):
		x.add(g)
	case g.use() == counters:
		x.put(key, x.cl.balance(x.get(key)[0], 1))
	default:
		if list := x.get(key)[0]; x.err == nil && strings.Count(list, ",") < longList {
			x.put(key, x.cl.c.txns.appended(list))
		}
	}
}

// registers draws one of the two groups of registers in the middle of the keys, so that transactions meet.
func (cl *client) registers() *group {
	for n := len(cl.keys.groups); ; {
		if g := cl.keys.groups[(n/2+cl.rng.IntN(len(uses)))%n]; g.use() == registers {
			return g
		}
	}
}

// look reads some keys of a group.
func (x *ownTxn) look(g *group) {
	if world.Chance(x.cl.rng, 0.6) {
		x.scan(g)
	} else {
		x.get(g.keys[x.cl.rng.IntN(groupKeys)], g.keys[x.cl.rng.IntN(groupKeys)])
	}
}

// skew reads registers and changes others.
func (x *ownTxn) skew() {
	for n := 1 + x.cl.rng.IntN(2); n > 0; n-- {
		if world.Chance(x.cl.rng, 0.8) {
			x.look(x.cl.registers())
		}
		x.putRegister(x.cl.registers().keys[x.cl.rng.IntN(groupKeys)])
	}
}

// spreads is the share of the transactions that call spread. The keys of most others are in one region.
const spreads = 0.3

// spread changes registers all over the keys, and reads no others. So it needs no validation, like a transfer
// between regions.
func (x *ownTxn) spread() {
	groups := x.cl.allRegisters()
	for n := 2 + x.cl.rng.IntN(2); n > 0; n-- {
		key := pick(x.cl.rng, groups...).keys[x.cl.rng.IntN(groupKeys)]
		if world.Chance(x.cl.rng, 0.7) {
			x.get(key)
		}
		x.putRegister(key)
	}
}

// putRegister changes a register. Half of the changes are deletions, so ranges are often empty.
func (x *ownTxn) putRegister(key []byte) {
	x.put(key, pick(x.cl.rng, "", "", x.cl.value(), x.cl.value()+strings.Repeat("+", 300)))
}

func (x *ownTxn) transfer(g *group) {
	from := x.cl.rng.IntN(groupKeys)
	pair := [][]byte{g.keys[from], g.keys[(from+1+x.cl.rng.IntN(groupKeys-1))%groupKeys]}
	values, amount := x.get(pair...), 1+x.cl.rng.IntN(9)
	x.put(pair[0], x.cl.balance(values[0], -amount))
	x.put(pair[1], x.cl.balance(values[1], amount))
}

// commit ends the attempt, and records its outcome.
func (x *ownTxn) commit(repeated bool) {
	// The HTTP gateway commits with a new timestamp, because several clients may read at the same one.
	later := keyclient.Commit{Start: x.at, ReadAt: x.at, Repeated: repeated}
	if x.err == nil && world.Chance(x.cl.rng, 0.2) {
		later.Start, x.err = x.cl.own().Timestamp(x.ctx)
	}
	if x.err != nil {
		x.failed()
		return
	}
	x.record.Started(later.Start)
	x.record.Serializable()
	x.record.Writes(x.history())
	x.countSums(func(s *sum) { s.possible++ })
	var commitTS uint64
	switch later.Repeatable = len(x.writes) > 0 && world.Chance(x.cl.rng, 0.2); {
	case later.Repeatable:
		commitTS, x.err = x.commitTwice(x.describe(later))
	case later.Start == x.at:
		commitTS, x.err = x.txn.Commit(x.ctx, repeated)
	default:
		commitTS, x.err = x.cl.own().Commit(x.ctx, x.describe(later))
	}
	switch {
	case x.err == nil:
		x.committed(later.Start, commitTS)
	case errcode.Of(x.err) != errcode.Undetermined:
		x.countSums(func(s *sum) { s.possible-- })
		x.failed()
	}
}

// commitTwice commits, while another gateway runs a copy of the commit at the same time or later.
func (x *ownTxn) commitTwice(txn keyclient.Commit) (uint64, error) {
	primary := &kvrpcpb.LockInfo{LockVersion: txn.Start, PrimaryLock: slices.Concat(x.prefix(), txn.Writes[0].Key)}
	commit := func(ctx *ownContext) (uint64, error) {
		commitTS, err := x.cl.own().Commit(ctx, txn)
		if errcode.Of(err) != errcode.Undetermined {
			x.cl.c.txns.learned(primary, commitTS)
		}
		return commitTS, err
	}
	delay := time.Duration((&draft{rng: x.cl.rng}).amount(float64(time.Microsecond), float64(longestEcho)))
	x.cl.spawn(resolveBy, func(t *thread) {
		t.sleep(delay)
		_, _ = commit(t.ownContext())
	})
	return commit(x.ctx)
}

func (x *ownTxn) committed(start, commitTS uint64) {
	if len(x.writes) == 0 {
		x.record.Committed(0)
		return
	}
	x.record.Committed(commitTS)
	x.cl.c.result.Counts.Committed++
	x.countSums(func(s *sum) { s.acknowledged++ })
	for _, key := range slices.Sorted(maps.Keys(x.writes)) {
		switch w := x.writes[key]; {
		case w.Op == atomicpb.Add:
			x.checkAddition(key, commitTS)
		case w.Op == atomicpb.Put && useOf(key) == counters:
			x.cl.c.txns.took(start, key, amountOf(string(w.Value)))
		}
	}
}

// failed records a transaction that has written nothing.
func (x *ownTxn) failed() {
	x.record.Aborted()
	switch errcode.Of(x.err) {
	case errcode.Unavailable, errcode.Conflict, errcode.TooOld, errcode.Full:
	default:
		x.cl.c.violate("client %d: unexpected error of a transaction: %v", x.cl.id, x.err)
	}
}

// history returns the writes for the history. Each may follow any other change of its key, because the check
// of the reads finds lost updates.
func (x *ownTxn) history() (writes []isolation.Write) {
	for _, key := range slices.Sorted(maps.Keys(x.writes)) {
		w := isolation.Write{Key: key, Value: string(x.writes[key].Value), Lock: isLoaded(key), Since: math.MaxUint64}
		writes = append(writes, w)
	}
	return writes
}

// describe adds the reads and writes to a commit, as a client of the HTTP gateway does.
func (x *ownTxn) describe(txn keyclient.Commit) keyclient.Commit {
	for _, key := range slices.Sorted(maps.Keys(x.writes)) {
		w := x.writes[key]
		w.Read = x.read[key]
		txn.Writes = append(txn.Writes, w)
	}
	for _, key := range slices.Sorted(maps.Keys(x.read)) {
		if _, written := x.writes[key]; !written {
			txn.Keys = append(txn.Keys, x.user(key))
		}
	}
	return txn
}
