package txn

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// T7, T20, T29, T30, T34, T37: one executor leads three regions. Requests, snapshots, writes, answers of the
// scheduler and changes of leadership happen in random order. What a reader has seen never changes
// afterwards.
//
// The simulator orders events by realistic delays, so an answer of the scheduler is seldom slower than a
// whole transaction. Here each pending event is equally likely to be next.
func TestInterleavingsKeepEverySnapshot(t *testing.T) {
	for seed := range size.Pick[uint64](200, 20_000) {
		w := newShuffle(t, seed)
		w.run()
		require.NotZero(t, w.commits, "seed %d", seed)
		for _, check := range w.checks {
			require.Empty(t, check(), "seed %d", seed)
		}
	}
}

// shuffle is a store with its clients. The first letter of a key names its region.
type shuffle struct {
	*leading
	rng    *rand.Rand
	events []func() // pending
	clock  uint64   // the scheduler's last timestamp
	terms  map[uint64]uint64
	// checks run at the end. Each returns a violation, or an empty string.
	checks  []func() string
	commits int
	// proposed are the writes without an outcome, and inherited those that another leader has committed.
	proposed  []*request.Task
	inherited map[*request.Task]bool
	running   int // clients
}

type termSnapshot struct {
	storage.Snapshot
	term uint64
}

func (s termSnapshot) Term() uint64 { return s.term }

func newShuffle(t *testing.T, seed uint64) *shuffle {
	w := &shuffle{leading: newLeading(t).timed().caching(), rng: rand.New(rand.NewPCG(seed, 1)), clock: 10}
	w.terms = map[uint64]uint64{'c': 1, 'd': 1, 'e': 1}
	w.inherited = make(map[*request.Task]bool)
	if seed%3 == 0 {
		w.inMemory()
	}
	w.x.Timestamps = func(count int, fetched func(uint64)) {
		w.later(func() {
			w.clock += uint64(count)
			last := w.clock
			if w.rng.IntN(20) == 0 {
				last = 0 // the answer is lost
			}
			w.slowly(func() { fetched(last) })
		})
	}
	w.x.Timestamp = func(fetched func(uint64)) { w.x.Timestamps(1, fetched) }
	return w
}

func (w *shuffle) later(f func()) { w.events = append(w.events, f) }

// slowly lets f wait for several turns, so that whole requests overtake it.
func (w *shuffle) slowly(f func()) {
	if w.rng.IntN(4) == 0 {
		w.later(f)
	} else {
		w.later(func() { w.slowly(f) })
	}
}

func (w *shuffle) timestamp() uint64 { w.clock++; return w.clock }

// run returns when all clients have ended. Each client is a coroutine, which an event resumes.
func (w *shuffle) run() {
	const clients, transactions = 10, 12
	for range clients {
		w.running++
		next, _ := iter.Pull(func(yield func(func(func())) bool) {
			for range transactions {
				(&shuffled{w, yield}).act()
			}
			w.running--
		})
		var resume func()
		resume = func() {
			if wait, ok := next(); ok {
				wait(resume)
			}
		}
		w.later(resume)
	}
	for w.running > 0 {
		switch n := w.rng.IntN(200); {
		case n < 3:
			w.changeLeader()
		case n < 4:
			w.close()
		case n < 20 || len(w.events) == 0:
			w.pass(time.Millisecond)
		default:
			i := w.rng.IntN(len(w.events))
			f := w.events[i]
			w.events = slices.Delete(w.events, i, i+1)
			f()
		}
	}
}

func (w *shuffle) key() string { return w.keyIn(byte('c' + w.rng.IntN(3))) }

func (w *shuffle) keyIn(r byte) string { return string([]byte{r, byte('0' + w.rng.IntN(3))}) }

// stored returns the committed value of a key at a version.
func (w *shuffle) stored(key string, version uint64) string {
	get := getAtVersion(key, version)
	get.Context = &kvrpcpb.Context{IsolationLevel: kvrpcpb.IsolationLevel_RC}
	return string(w.do(get).(*kvrpcpb.GetResponse).Value)
}

// saw records that a key must keep a value at a version.
func (w *shuffle) saw(who, key string, version uint64, value string) {
	w.checks = append(w.checks, func() string {
		if now := w.stored(key, version); now != value {
			return fmt.Sprintf("%s at %d has seen %s = %q, which is %q now", who, version, key, value, now)
		}
		return ""
	})
}

// readElsewhere reads a key as another replica would.
func (w *shuffle) readElsewhere(who, key string, version uint64) {
	if resp := w.do(getAtVersion(key, version)).(*kvrpcpb.GetResponse); resp.Error == nil {
		w.saw(who, key, version, string(resp.Value))
	}
}

// changeLeader lets another leader serve a reader, and gives the region back.
func (w *shuffle) changeLeader() {
	key := w.key()
	id := uint64(key[0])
	for _, task := range w.proposed {
		if task.Target.RegionID == id && task.Term == w.terms[id] && w.rng.IntN(2) == 0 {
			w.apply(task.Result.Writes)
			w.inherited[task] = true
		}
	}
	w.readElsewhere("a reader of another leader", key, w.timestamp())
	w.terms[id]++
	term := w.terms[id]
	w.later(func() { w.x.Leads(id, term, 0) })
}

// close closes a timestamp, and reads at it as a follower would.
func (w *shuffle) close() {
	ts := w.timestamp()
	w.slowly(func() {
		writers, key := w.x.Close(ts), w.key()
		if below, writes := writers[uint64(key[0])]; writes {
			ts = min(ts, below)
		}
		w.readElsewhere("a stale reader", key, ts)
	})
}

// serve performs the steps of a task, each as an event of its own.
func (w *shuffle) serve(task *request.Task, step request.Step, done func()) {
	id := task.Target.RegionID
	switch step {
	case request.Read:
		w.later(func() {
			snap := termSnapshot{snapshot{w.db.NewSnapshot(), w.region}, w.terms[id]}
			w.later(func() {
				task.Execute(context.Background(), snap, nil, time.Time{})
				w.serve(task, w.x.Executed(task), done)
			})
		})
	case request.Write:
		w.proposed = append(w.proposed, task)
		w.later(func() {
			w.proposed = slices.DeleteFunc(w.proposed, func(t *request.Task) bool { return t == task })
			var err error = &region.StaleCommandError{RegionID: id}
			if w.inherited[task] {
				delete(w.inherited, task)
				err = region.ErrUndetermined
			} else if task.Term == w.terms[id] {
				err = nil
				w.apply(task.Result.Writes)
			}
			w.serve(task, w.x.Written(task, err), done)
		})
	case request.Answer:
		w.later(done)
	}
}

// shuffled is a client of a shuffle.
type shuffled struct {
	*shuffle
	yield func(func(resume func())) bool
}

func to(key string, options uint64) *kvrpcpb.Context {
	return &kvrpcpb.Context{RegionId: uint64(key[0]), TxnSource: options}
}

// send repeats a request until it has no region error.
func (c *shuffled) send(req request.Request) request.Response {
	for {
		task := newTask(c.rules, req)
		c.yield(func(resume func()) {
			task.Wake = func(step request.Step) { c.later(func() { c.serve(task, step, resume) }) }
			c.later(func() { c.serve(task, c.x.Start(task), resume) })
		})
		if task.Result.Response.GetRegionError() == nil {
			return task.Result.Response
		}
	}
}

// passLock asks the primary key about a lock, and reads the key again if the lock need not stop the reader.
func (c *shuffled) passLock(key string, version uint64, l *kvrpcpb.LockInfo) (value string, ok bool) {
	status := c.send(&kvrpcpb.CheckTxnStatusRequest{
		Context: to(string(l.PrimaryLock), 0), PrimaryKey: l.PrimaryLock, LockTs: l.LockVersion,
		CallerStartTs: version, CurrentTs: version,
	}).(*kvrpcpb.CheckTxnStatusResponse)
	get := &kvrpcpb.GetRequest{Context: to(key, 0), Key: b(key), Version: version}
	switch {
	case status.Action == kvrpcpb.Action_MinCommitTSPushed, status.CommitVersion > version:
		get.Context.ResolvedLocks = []uint64{l.LockVersion}
	case status.CommitVersion > 0:
		get.Context.CommittedLocks = []uint64{l.LockVersion}
	}
	resp := c.send(get).(*kvrpcpb.GetResponse)
	if resp.Error == nil {
		c.saw("a reader that has met a lock", key, version, string(resp.Value))
	}
	return string(resp.Value), resp.Error == nil
}

// read reads a key with a get, a short scan or a long one.
func (c *shuffled) read(key string, version uint64) (value string, ok bool) {
	if limit := []uint32{0, 0, 1, 1000}[c.rng.IntN(4)]; limit > 0 {
		scan := &kvrpcpb.ScanRequest{
			Context: to(key, 0), StartKey: b(key), EndKey: []byte{key[0] + 1}, Limit: limit, Version: version,
		}
		if pairs := c.send(scan).(*kvrpcpb.ScanResponse).Pairs; len(pairs) > 0 && string(pairs[0].Key) == key {
			if value = string(pairs[0].Value); pairs[0].Error != nil {
				return c.passLock(key, version, pairs[0].Error.Locked)
			}
		}
	} else {
		resp := c.send(&kvrpcpb.GetRequest{Context: to(key, 0), Key: b(key), Version: version}).(*kvrpcpb.GetResponse)
		if value = string(resp.Value); resp.Error != nil {
			return c.passLock(key, version, resp.Error.Locked)
		}
	}
	c.saw("a reader", key, version, value)
	return value, true
}

// committed records a commit, with the values that it has read.
func (c *shuffled) committed(at uint64, read map[string]string) {
	c.commits++
	if issued := c.clock; at > issued+1 {
		c.checks = append(c.checks, func() string {
			return fmt.Sprintf("a commit at %d while the scheduler is at %d", at, issued)
		})
	}
	for key, value := range read {
		c.saw("a commit just above", key, at-1, value)
	}
}

func (c *shuffled) prewrite(start uint64, key string, options uint64, change func(*kvrpcpb.PrewriteRequest),
) *kvrpcpb.PrewriteResponse {
	req := &kvrpcpb.PrewriteRequest{
		Context: to(key, options), StartVersion: start, PrimaryLock: b(key), LockTtl: 3000,
		Mutations: []*kvrpcpb.Mutation{put(key, fmt.Sprint(start))},
	}
	change(req)
	return c.send(req).(*kvrpcpb.PrewriteResponse)
}

// end commits keys at a timestamp, or rolls them back if it is 0.
func (c *shuffled) end(start, at uint64, users ...string) {
	for _, key := range users {
		if at == 0 {
			c.send(&kvrpcpb.BatchRollbackRequest{Context: to(key, 0), StartVersion: start, Keys: [][]byte{b(key)}})
		} else if e := c.send(&kvrpcpb.CommitRequest{
			Context: to(key, 0), StartVersion: start, CommitVersion: at, Keys: [][]byte{b(key)},
		}).(*kvrpcpb.CommitResponse).Error; e != nil {
			c.checks = append(c.checks, e.String)
		}
	}
}

func (c *shuffled) atomic(key string, q atomicpb.Request) (at uint64, ok bool) {
	req := &kvrpcpb.RawCoprocessorRequest{Context: to(key, 0), CoprName: atomicpb.Name, Data: q.Encode()}
	var resp atomicpb.Response
	answer := c.send(req).(*kvrpcpb.RawCoprocessorResponse)
	ok = answer.Error == "" && resp.Decode(answer.Data) == nil && resp.Refused == nil && !resp.TwoPhases
	return resp.CommitTS, ok
}

// shuffledTxn is a transaction on two keys of different regions. Most kinds use only the first key.
type shuffledTxn struct {
	*shuffled
	start      uint64
	one, other string
	values     map[string]string // that it has read
}

// act performs a transaction of a random kind.
func (c *shuffled) act() {
	x := &shuffledTxn{shuffled: c, start: c.timestamp(), one: c.key(), values: map[string]string{}}
	x.other = c.keyIn('c' + (x.one[0]-'c'+1)%3)
	async := func() { c.commitAsync(x.start, c.rng.IntN(2) == 0, min(x.one, x.other), max(x.one, x.other)) }
	kinds := []func(){
		func() { x.reads(x.one, x.other) },
		x.readPresent, x.writeBlindly, x.commitAtOnce, x.commitAtOnce, x.commitInOnePhase, async, async,
		x.commitWithBound, x.commitAfterValidation,
	}
	kinds[c.rng.IntN(len(kinds))]()
}

func (x *shuffledTxn) reads(users ...string) (ok bool) {
	for _, key := range users {
		if x.values[key], ok = x.read(key, x.start); !ok {
			break
		}
	}
	return ok
}

func (x *shuffledTxn) writes(read bool) []atomicpb.Write {
	return []atomicpb.Write{{Op: atomicpb.Put, Key: b(x.one), Value: b(fmt.Sprint(x.start)), Read: read}}
}

func (x *shuffledTxn) readPresent() {
	resp := x.send(&kvrpcpb.GetRequest{Context: to(x.one, atomicpb.Present), Key: b(x.one)}).(*kvrpcpb.GetResponse)
	if resp.Error == nil && resp.NotFound {
		x.saw("a reader of the present", x.one, x.start, "")
	} else if resp.Error == nil {
		x.saw("a reader of the present", x.one, max(x.start, resp.CommitTs), string(resp.Value))
	}
}

func (x *shuffledTxn) writeBlindly() {
	if at, ok := x.atomic(x.one, atomicpb.Request{Start: x.start, Writes: x.writes(false)}); ok {
		x.committed(at, nil)
		x.saw("its writer", x.one, at, fmt.Sprint(x.start))
	}
}

// commitAtOnce reads any key of the region, and validates it as a key or as a range.
func (x *shuffledTxn) commitAtOnce() {
	key := x.keyIn(x.one[0])
	q := atomicpb.Request{Start: x.start, ReadAt: x.start, Writes: x.writes(key == x.one)}
	switch {
	case key == x.one:
	case x.rng.IntN(2) == 0:
		q.Keys = [][]byte{b(key)}
	default:
		q.Ranges = []keyrange.Range{{Start: b(key), End: b(key + "z")}}
	}
	if x.reads(key) {
		if at, ok := x.atomic(x.one, q); ok {
			x.committed(at, x.values)
		}
	}
}

func (x *shuffledTxn) commitInOnePhase() {
	if !x.reads(x.one) {
		return
	}
	if at := x.prewrite(x.start, x.one, 0, func(q *kvrpcpb.PrewriteRequest) { q.TryOnePc = true }).OnePcCommitTs; at > 0 {
		x.committed(at, x.values)
	}
}

// commitWithBound locks the other key, and commits the primary key at once, above the lock's bound.
func (x *shuffledTxn) commitWithBound() {
	if !x.reads(x.one, x.other) {
		return
	}
	at := uint64(0)
	resp := x.prewrite(x.start, x.other, atomicpb.WithBound, func(q *kvrpcpb.PrewriteRequest) { q.PrimaryLock = b(x.one) })
	if len(resp.Errors) == 0 {
		q := atomicpb.Request{Start: x.start, ReadAt: x.start, CommitAt: resp.MinCommitTs - 1, Writes: x.writes(true)}
		if resp.MinCommitTs == 0 {
			q.CommitAt = x.timestamp()
		}
		if ts, ok := x.atomic(x.one, q); ok {
			at = ts
			x.committed(at, x.values)
		}
	}
	x.end(x.start, at, x.other)
}

// commitAfterValidation commits in two phases, and validates the other key between them.
func (x *shuffledTxn) commitAfterValidation() {
	at := uint64(0)
	if x.reads(x.other) && len(x.prewrite(x.start, x.one, 0, func(*kvrpcpb.PrewriteRequest) {}).Errors) == 0 {
		q := atomicpb.Request{Start: x.start, ReadAt: x.start, CommitAt: x.timestamp(), Keys: [][]byte{b(x.other)}}
		if _, ok := x.atomic(x.other, q); ok {
			at = q.CommitAt
			x.committed(at, x.values)
		}
	}
	x.end(x.start, at, x.one)
}

// commitAsync reads or, if fair is set, locks some keys. Then it commits them asynchronously.
func (c *shuffled) commitAsync(start uint64, fair bool, users ...string) {
	read, lockedAt, at := map[string]string{}, map[string]uint64{}, uint64(0)
	defer func() { c.end(start, at, users...) }()
	for _, key := range users {
		ok := false
		if !fair {
			read[key], ok = c.read(key, start)
		} else if resp := c.send(&kvrpcpb.PessimisticLockRequest{
			Context: to(key, 0), Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: b(key)}},
			PrimaryLock: b(users[0]), StartVersion: start, ForUpdateTs: start, MinCommitTs: start + 1, LockTtl: 3000,
			ReturnValues: true, WaitTimeout: 50, WakeUpMode: kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeForceLock,
		}).(*kvrpcpb.PessimisticLockResponse); len(resp.Errors) == 0 {
			read[key], lockedAt[key], ok = string(resp.Results[0].Value), max(start, resp.Results[0].LockedWithConflictTs), true
		}
		if !ok {
			return
		}
	}
	least := uint64(0)
	for _, i := range c.rng.Perm(len(users)) {
		key := users[i]
		resp := c.prewrite(start, key, 0, func(q *kvrpcpb.PrewriteRequest) {
			if q.UseAsyncCommit, q.PrimaryLock = true, b(users[0]); fair {
				q.ForUpdateTs = start
				q.PessimisticActions = append(q.PessimisticActions, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK)
				q.ForUpdateTsConstraints = []*kvrpcpb.PrewriteRequest_ForUpdateTSConstraint{{ExpectedForUpdateTs: lockedAt[key]}}
			}
		})
		if len(resp.Errors) > 0 {
			return
		}
		least = max(least, resp.MinCommitTs)
	}
	at = least
	c.committed(at, read)
}
