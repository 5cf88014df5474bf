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

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/feature"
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
	w.rules.Uses = func(feature.Feature) bool { return true }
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
