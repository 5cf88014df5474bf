package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/sim/isolation"
	"github.com/shoal-kv/shoal/sim/world"
)

// use is the purpose of a group of keys.
type use int

const (
	// accounts contain numbers, between which money is transferred. The sum of a group never changes.
	accounts use = iota
	// lists contain the numbers that were appended to them.
	lists
	// registers contain any values, and are often deleted.
	registers
	// counters contain the last number that was drawn from them. No two transactions may draw the same number.
	counters
)

// uses are the uses of the groups, which repeat after five groups.
var uses = [...]use{accounts, lists, registers, counters, registers}

func (g *group) use() use { return uses[g.slot%len(uses)] }

// useOf returns the purpose of a key.
func useOf(key string) use {
	_, name, _ := strings.Cut(key, "g") // no prefix has this letter
	slot, err := strconv.Atoi(name[:2])
	if err != nil {
		panic(fmt.Sprintf("sim: no key of a group: %q", key))
	}
	return (&group{slot: slot}).use()
}

func isList(key string) bool { return useOf(key) == lists }

// requestsOfTxn is the approximate number of requests in a transaction. Clients wait longer after each
// transaction, so that such a run costs no more than one with raw keys.
const requestsOfTxn = 4

// transaction is a transaction of a client, with the client's view of the data.
type transaction struct {
	*snapshot
	record *isolation.Txn
	// keys are the changed keys, and primary is the primary key.
	keys    []string
	changes map[string]*change
	primary string
	// pessimistic is set if the transaction locks keys before it changes them. locks is set while it has locks,
	// and beats once it sends heartbeats.
	pessimistic, locks, beats bool
	// forUpdate is the for_update_ts of the newest lock, or 0 if there is none.
	forUpdate uint64
	// ttl is the TTL of locks without a heartbeat, and mortality the probability that the client dies before a
	// request.
	ttl       time.Duration
	mortality float64
	dead      bool
	// abandons is set if the client dies as soon as the transaction is committed, and leaves its locks.
	abandons bool
	// exists records, for each key that the transaction has read or locked, whether it had a value.
	exists map[string]bool
	// claimed are the keys that the transaction has tried to lock before its commit, and forced those that it
	// has tried to lock despite a conflict.
	claimed, forced []string
	// prewrites is set when the commit has begun.
	prewrites bool
	way
	// over is set when the transaction has ended for its client, and succeeded if its changes are committed.
	over, succeeded bool
}

// change is a transaction's change of a key.
type change struct {
	op    kvrpcpb.Op
	value string
	// earlier are the values that the transaction itself has replaced. No other transaction may ever see them.
	earlier []string
	// since is the timestamp as of which the transaction has read the key. locked is set if it locked the key at
	// the same time.
	since  uint64
	locked bool
	// expect is the for_update_ts that the lock must still have at the commit, or 0.
	expect uint64
	// deferred is set if the prewrite must check that the key has not changed since the transaction began.
	deferred bool
}

// transact performs a transaction, and then the next one.
func (cl *client) transact() {
	cl.n++
	cl.busy = true
	counts := &cl.c.result.Counts
	counts.Operations++
	cl.spawn(cl.timeout, func(t *thread) {
		if other := cl.neighbour(); other != nil && world.Chance(cl.rng, 0.05) {
			t.twins(other)
			t.deadline = cl.c.w.Now() + world.Time(cl.timeout)
		}
		transact := t.transactAsTiKV
		if share := cl.c.cfg.OwnClient; share > 0 && world.Chance(cl.rng, share) {
			transact = t.transactOwn
		}
		if cl.c.cfg.Crowded && cl.id%4 != 0 { // the usual transactions spend most of their time in pauses
			transact = func() bool { return t.attemptOwn((*ownTxn).changeOneRegister) }
		}
		if decided := transact(); decided {
			counts.Answered++
		} else {
			counts.Undecided++
		}
		cl.busy = false
		cl.think()
	})
}

// transactAsTiKV performs a transaction like TiKV's client. It reports whether it knows the outcome.
func (t *thread) transactAsTiKV() (decided bool) {
	x := t.begin()
	if !x.failed {
		x.work()
	}
	x.commit()
	return !x.record.Open()
}

// know reads keys that the transaction is going to change.
func (x *transaction) know(keys []string) map[string]string {
	if !x.pessimistic {
		return x.batchGet(keys)
	}
	if x.careless && world.Chance(x.cl.rng, 0.4) {
		x.abandonLock(keys[0])
		if world.Chance(x.cl.rng, 0.1) {
			x.fail()
			return nil
		}
	}
	return x.lock(keys)
}

// newest reads the newest value of a key without a timestamp, as a program does that sends only this request.
func (x *transaction) newest(key string) {
	record := x.cl.c.txns.history.Begin(x.cl.id)
	s := &snapshot{thread: x.thread, at: isolation.Newest, saw: func(key, value string) {
		record.Saw(key, value, isolation.Newest)
	}}
	s.get(key)
	record.Committed(0)
}

// insert writes a key that must not exist. If it exists, it is usually deleted, so that others can insert it.
func (x *transaction) insert(key string) {
	if x.careless && x.pessimistic && world.Chance(x.cl.rng, 0.7) {
		x.insertDeferred(key)
		return
	}
	value := x.know([]string{key})[key]
	switch {
	case x.failed:
	case value != "" && (x.pessimistic || world.Chance(x.cl.rng, 0.9)):
		x.put(key, "")
	default:
		x.put(key, x.cl.value())
		x.changes[key].op = kvrpcpb.Op_Insert
	}
}

// hold prevents other transactions from changing a key until this one has ended.
func (x *transaction) hold(key string) {
	if x.pessimistic {
		x.lock([]string{key})
	} else {
		x.put(key, "")
		x.changes[key].op = kvrpcpb.Op_Lock
	}
}

// begin begins a transaction. If there is no timestamp, it has already failed.
func (t *thread) begin() *transaction {
	record := t.cl.c.txns.history.Begin(t.cl.id)
	return t.beginAt(record, t.timestamp())
}

// beginAt begins a transaction with a timestamp that was requested after its record began.
func (t *thread) beginAt(record *isolation.Txn, start uint64) *transaction {
	x := &transaction{
		record: record, changes: make(map[string]*change), exists: make(map[string]bool), mortality: mortality,
		pessimistic: world.Chance(t.cl.rng, 0.3),
		ttl:         pick(t.cl.rng, 100*time.Millisecond, time.Second, 3*time.Second),
	}
	x.snapshot = &snapshot{thread: t, at: start}
	x.saw = func(key, value string) {
		if isLoaded(key) {
			return
		}
		record.Saw(key, value, x.at)
		x.exists[key] = value != ""
	}
	if x.failed = x.at == 0; !x.failed {
		record.Started(x.at)
	}
	return x
}

// lifetime returns the TTL of a new lock, which starts at the beginning of the transaction.
func (x *transaction) lifetime() uint64 {
	return keys.Physical(x.cl.stamp) - keys.Physical(x.at) + uint64(x.ttl/time.Millisecond)
}

// mortality is the usual probability that a client dies before a request.
const mortality = 0.01

// put changes a key; an empty value deletes it.
func (x *transaction) put(key, value string) {
	op := kvrpcpb.Op_Put
	if value == "" {
		op = kvrpcpb.Op_Del
	}
	c := x.changes[key]
	if c == nil {
		c = &change{since: x.at}
		x.changes[key], x.keys = c, append(x.keys, key)
		if x.primary == "" {
			x.primary = key
		}
	}
	if c.op == kvrpcpb.Op_Put && c.value != "" {
		c.earlier = append(c.earlier, c.value)
	}
	c.op, c.value = op, value
}

// putTwice changes a key, and sometimes changes it again at once.
func (x *transaction) putTwice(key string, next func(value string) string, value string) {
	value = next(value)
	x.put(key, value)
	if world.Chance(x.cl.rng, 0.1) {
		x.put(key, next(value))
	}
}

// longThought is how long a program may wait between the begin of a transaction and its first read.
const longThought = 6 * time.Second

// work draws the transaction's operations, and performs them.
func (x *transaction) work() {
	x.drawCareless()
	if x.cl.c.cfg.HotKeys && world.Chance(x.cl.rng, 0.7) {
		x.pessimistic = true
		x.increment(x.cl.keys.groups[slices.Index(uses[:], counters)].keys[0])
		return
	}
	if world.Chance(x.cl.rng, 0.02) {
		x.large()
		return
	}
	if world.Chance(x.cl.rng, 0.05) { // a slow program: gc may have deleted what it reads
		x.sleep(world.Between(x.cl.rng, 0, longThought))
	}
	g := x.cl.group()
	if world.Chance(x.cl.rng, 0.1) {
		x.readPast(g)
	}
	if world.Chance(x.cl.rng, 0.05) {
		x.fromFuture(string(g.keys[0]))
	}
	if g.use() == registers && world.Chance(x.cl.rng, 0.05) {
		x.writeFromFuture(string(g.keys[0]))
	}
	if world.Chance(x.cl.rng, 0.02) {
		x.loadBelowLocks(g)
	}
	if x.cl.c.cfg.Keyspaces {
		if world.Chance(x.cl.rng, 0.1) {
			x.tail()
		}
		if world.Chance(x.cl.rng, 0.02) {
			x.trespass()
		}
	}
	if x.pessimistic && world.Chance(x.cl.rng, 0.1) {
		x.changeMind(g)
		if x.failed {
			return
		}
	}
	switch g.use() {
	case accounts:
		x.transfer(g)
	case lists:
		x.appendTo(g)
	case counters:
		x.increment(g.keys[x.cl.rng.IntN(groupKeys)])
	default:
		x.change(g)
	}
}

// large changes many keys. Its client often dies before the end, and others must resolve all the locks.
func (x *transaction) large() {
	x.mortality = 3 * mortality
	for _, g := range x.cl.keys.groups {
		if g.use() == registers && world.Chance(x.cl.rng, 0.7) {
			for _, key := range g.keys {
				x.put(string(key), x.cl.value())
			}
		}
	}
}

// group draws a group of keys. Half of the draws select one group of each use.
func (cl *client) group() *group {
	n := len(cl.keys.groups)
	slot := cl.rng.IntN(n)
	if world.Chance(cl.rng, 0.5) || cl.c.cfg.Careless {
		slot = (n/2 + cl.rng.IntN(len(uses))) % n
	}
	return cl.keys.groups[slot]
}

// opening is the balance of an account that has never been changed.
const opening = 100

// transfer transfers money between two accounts, or checks the sum of all accounts in the group.
func (x *transaction) transfer(g *group) {
	if world.Chance(x.cl.rng, 0.4) {
		x.count(g)
		return
	}
	from := x.cl.rng.IntN(groupKeys)
	to := (from + 1 + x.cl.rng.IntN(groupKeys-1)) % groupKeys
	pair := []string{string(g.keys[from]), string(g.keys[to])}
	values := x.know(pair)
	if x.failed {
		return
	}
	amount := 1 + x.cl.rng.IntN(9)
	x.put(pair[0], x.cl.balance(values[pair[0]], -amount))
	x.put(pair[1], x.cl.balance(values[pair[1]], amount))
}

// count checks the sum of a group of accounts.
func (x *transaction) count(g *group) {
	sum := 0
	for _, value := range x.read(g) {
		sum += amountOf(value) - opening
	}
	if sum != 0 && !x.failed {
		x.cl.c.violate("client %d: the accounts %s to %s have %d too much at %s", x.cl.id, g.keys[0], g.keys[groupKeys-1],
			sum,
			stamp(x.at))
	}
}

// amountOf returns the balance in an account's value: a number, followed by a text that makes the value
// unique.
func amountOf(value string) int {
	if value == "" {
		return opening
	}
	number, _, _ := strings.Cut(value, " ")
	n, err := strconv.Atoi(number)
	if err != nil {
		panic(fmt.Sprintf("sim: no balance: %q", value))
	}
	return n
}

func (cl *client) balance(old string, change int) string {
	return fmt.Sprintf("%d %s", amountOf(old)+change, cl.value())
}

// read reads a group in one of several ways.
func (x *transaction) read(g *group) map[string]string {
	all := span{string(g.keys[0]), string(g.keys[groupKeys-1]) + "\x00"}
	switch x.cl.rng.IntN(4) {
	case 0:
		return x.scan(all, 1+x.cl.rng.IntN(5), false)
	case 1:
		return x.scan(all, 1+x.cl.rng.IntN(5), true)
	case 2:
		values := make(map[string]string)
		for _, key := range g.keys {
			if value := x.get(string(key)); value != "" {
				values[string(key)] = value
			}
		}
		return values
	}
	var keys []string
	for _, key := range g.keys {
		keys = append(keys, string(key))
	}
	return x.batchGet(keys)
}

// few draws some keys of a group, in any order.
func (x *transaction) few(g *group) [][]byte {
	keys := slices.Clone(g.keys)
	x.cl.rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return keys[:1+x.cl.rng.IntN(len(keys))]
}

// increment draws the next number from a counter.
func (x *transaction) increment(counter []byte) {
	key := string(counter)
	if value := x.know([]string{key})[key]; !x.failed {
		x.put(key, x.cl.balance(value, 1))
	}
}

// longList is the length from which on a list is replaced by a new one.
const longList = 40

// appendTo reads some lists of a group, and appends an element to most of them.
func (x *transaction) appendTo(g *group) {
	for _, key := range x.few(g) {
		value := x.know([]string{string(key)})[string(key)]
		switch {
		case x.failed:
			return
		case strings.Count(value, ",") < longList:
			if world.Chance(x.cl.rng, 0.6) {
				x.putTwice(string(key), x.cl.c.txns.appended, value)
			}
		case x.cl.keys.groups[g.slot] == g:
			x.cl.keys.renew(g)
		}
	}
}

// change reads and writes some keys at random.
func (x *transaction) change(g *group) {
	if world.Chance(x.cl.rng, 0.2) {
		x.read(g)
	}
	for _, key := range x.few(g) {
		switch x.cl.rng.IntN(7) {
		case 6:
			x.insert(string(key))
		case 5:
			x.newest(string(key))
		case 0:
			x.get(string(key))
		case 4:
			x.hold(string(key))
		case 1:
			x.put(string(key), "")
		case 2:
			x.put(string(key), x.cl.value()+strings.Repeat("+", 300)) // too long for a record
		default:
			x.putTwice(string(key), func(string) string { return x.cl.value() }, "")
		}
		if x.failed {
			return
		}
	}
}
