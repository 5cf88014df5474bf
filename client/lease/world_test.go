package lease

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// world is a cluster with one keyspace and a virtual clock. It implements Store with snapshot isolation. Its
// processes are coroutines that take turns at each request, so a seed determines all that happens.
type world struct {
	t    *testing.T
	rand *rand.Rand
	now  time.Duration
	// ts is the latest timestamp.
	ts uint64

	keys     []string // sorted
	versions map[string][]Row
	// locked has the time of the last transaction that has locked a key without changing it.
	locked map[string]uint64
	// held has the keys with a pessimistic lock, for which a commit waits until its timeout.
	held   map[string]bool
	mark   Mark
	marked bool

	// fails reports whether a request for a key fails. lossy lets some commits be late, or lose their answers.
	fails func(key string, write bool) bool
	lossy bool
	// latency is added to each of the requests, and perRow to a Commit for each of its rows.
	latency, perRow time.Duration
	requests        int
	// observe is called before a commit takes effect.
	observe func(writes []Row)

	processes []*process
	running   *process
}

type process struct {
	wake   time.Duration
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
	stop   func()
}

// killed unwinds a process that is stopped.
type killed struct{}

var errDown, errUnknown = errors.NewNoStackError("unavailable"), errors.NewNoStackError("undetermined")

func nothingFails(string, bool) bool { return false }

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{
		t: t, rand: rand.New(rand.NewPCG(seed, 0)), versions: make(map[string][]Row), locked: make(map[string]uint64),
		fails: nothingFails, observe: func([]Row) {},
	}
	t.Cleanup(func() { w.kill(slices.Clone(w.processes)...) })
	return w
}

func (w *world) spawn(run func()) *process {
	p := &process{wake: w.now}
	p.resume, p.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if r := recover(); r != nil && r != (killed{}) {
				panic(r)
			}
		}()
		p.yield = yield
		run()
	})
	w.processes = append(w.processes, p)
	return p
}

func (w *world) kill(victims ...*process) {
	for _, p := range victims {
		p.stop()
	}
	w.processes = slices.DeleteFunc(w.processes, func(p *process) bool { return slices.Contains(victims, p) })
}

// pass lets time pass for the caller, which is a process or the test. The other processes run meanwhile.
func (w *world) pass(d time.Duration) {
	end := w.now + d
	if p := w.running; p != nil {
		p.wake = end
		if !p.yield(struct{}{}) {
			panic(killed{})
		}
		return
	}
	for len(w.processes) > 0 {
		p := slices.MinFunc(w.processes, func(a, b *process) int { return int(a.wake - b.wake) })
		if p.wake > end {
			break
		}
		w.now, w.running = p.wake, p
		_, alive := p.resume()
		if w.running = nil; !alive {
			w.kill(p)
		}
	}
	w.now = end
}

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.rand.Int64N(int64(d))) }

func (w *world) travel() {
	w.requests++
	w.pass(w.latency + time.Millisecond + w.upTo(4*time.Millisecond))
}

func (w *world) wall() time.Time { return time.Unix(1_800_000_000, 0).Add(w.now) }

func (w *world) allocate() uint64 {
	w.ts = max(w.ts+1, timestamp.Compose(w.wall().UnixMilli(), 0))
	return w.ts
}

func (w *world) at(key string, ts uint64) Row {
	for _, v := range slices.Backward(w.versions[key]) {
		if v.Version <= ts && v.Value != nil {
			return v
		} else if v.Version <= ts {
			break
		}
	}
	return Row{Key: []byte(key)}
}

func (w *world) has(key string) bool { return w.at(key, w.ts).Value != nil }

// present returns all rows with a prefix.
func (w *world) present(prefix string) (rows []Row) {
	for _, key := range w.keys {
		if strings.HasPrefix(key, prefix) && w.has(key) {
			rows = append(rows, w.at(key, w.ts))
		}
	}
	return rows
}

func (w *world) write(rows ...Row) {
	version := w.allocate()
	for _, row := range rows {
		key := string(row.Key)
		if i, found := slices.BinarySearch(w.keys, key); !found {
			w.keys = slices.Insert(w.keys, i, key)
		}
		w.versions[key] = append(w.versions[key], Row{row.Key, row.Value, version})
	}
}

func (w *world) Timestamp(context.Context) (uint64, error) {
	w.travel()
	return w.allocate(), nil
}

func (w *world) Get(_ context.Context, ts uint64, keys [][]byte) (rows []Row, _ error) {
	w.travel()
	for _, key := range keys {
		if rows = append(rows, w.at(string(key), ts)); w.fails(string(key), false) {
			return nil, errDown
		}
	}
	return rows, nil
}

func (w *world) Digests(ctx context.Context, ts uint64, keys [][]byte) ([]Row, error) {
	rows, err := w.Get(ctx, ts, keys)
	for i, row := range rows {
		if row.Value != nil {
			rows[i].Value = Digest(row.Value)
		}
	}
	return rows, err
}

func (w *world) Scan(_ context.Context, ts uint64, r keyrange.Range, limit int) (rows []Row, more bool, _ error) {
	w.travel()
	if w.fails(string(r.Start), false) {
		return nil, false, errDown
	}
	for i, _ := slices.BinarySearch(w.keys, string(r.Start)); i < len(w.keys) && w.keys[i] < string(r.End); i++ {
		if row := w.at(w.keys[i], ts); row.Value != nil && len(rows) == limit {
			return rows, true, nil
		} else if row.Value != nil {
			rows = append(rows, row)
		}
	}
	return rows, false, nil
}

func (w *world) Commit(_ context.Context, start uint64, writes []Row) error {
	return w.commitWithin(commitTimeout, start, writes)
}

func (w *world) commitWithin(timeout time.Duration, start uint64, writes []Row) error {
	if slices.ContainsFunc(writes, func(row Row) bool { return w.held[string(row.Key)] }) {
		w.pass(timeout)
		return errDown
	}
	w.pass(time.Duration(len(writes)) * w.perRow)
	return w.commit(start, writes)
}

// commit also locks keys, as the checks of a request do.
func (w *world) commit(start uint64, writes []Row, locks ...string) error {
	w.travel()
	if w.lossy && w.rand.IntN(40) == 0 {
		delay := w.upTo(5 * time.Second)
		w.spawn(func() {
			w.pass(delay)
			_ = w.apply(start, writes, locks)
		})
		return errUnknown
	}
	err := w.apply(start, writes, locks)
	if w.lossy && w.rand.IntN(40) == 0 {
		return errUnknown
	}
	return err
}

func (w *world) apply(start uint64, writes []Row, locks []string) error {
	keys := slices.Clone(locks)
	for _, row := range writes {
		keys = append(keys, string(row.Key))
	}
	for _, key := range keys {
		if w.fails(key, true) {
			return errDown
		}
		if all := w.versions[key]; w.locked[key] > start || len(all) > 0 && all[len(all)-1].Version > start {
			return ErrConflict
		}
	}
	w.observe(writes)
	w.write(writes...)
	for _, key := range locks {
		w.locked[key] = w.ts
	}
	return nil
}

func (w *world) Mark(context.Context, uint64, uint64) (Mark, error) {
	w.travel()
	w.marked = true
	return w.mark, nil
}

// sweep starts the sweepers of a scheduler. Unlike real ones, they are not stopped for a restore.
func (w *world) sweep() (started []*process) {
	for _, x := range []Index{Living, Ended, Expiring} {
		started = append(started, w.spawn(func() {
			for !w.marked {
				w.pass(StepEvery)
			}
			for s := NewSweeper(quick{w}, x, w.wall); ; {
				s.CaughtUp = w.mark.CaughtUp
				p, _ := s.Step(w.t.Context())
				for _, r := range s.Retries() {
					w.spawn(func() {
						_ = r.Run(w.t.Context(), w)
						s.Finish(r)
					})
				}
				if !p.More {
					w.pass(StepEvery)
				}
			}
		}))
	}
	return append(started, w.spawn(func() {
		for orphans := NewOrphanScan(w); ; {
			if p, _ := orphans.Step(w.t.Context()); !p.More {
				w.pass(orphanPause)
			}
		}
	}))
}

const (
	orphanPause                 = 3 * time.Second
	quickTimeout, commitTimeout = time.Second, 5 * time.Second
)

// quick is the Store of a sweeper's steps.
type quick struct{ *world }

func (q quick) Commit(_ context.Context, start uint64, writes []Row) error {
	return q.commitWithin(quickTimeout, start, writes)
}

// fencedWrite locks a key that has a version, as package kvclient does.
func (w *world) fencedWrite(t *Txn, lock Row, writes ...Row) error {
	if err := t.DeleteExpired(w.t.Context(), []Row{lock}); err != nil {
		return err
	}
	return w.commit(t.start, writes, string(lock.Key))
}

func (w *world) begin() *Txn {
	w.travel()
	return Begin(w, w.allocate())
}

// put writes keys that expire, as package kvclient does.
func (w *world) put(t *Txn, puts ...Put) error {
	if id := puts[0].Lease; id != 0 {
		if err := t.Check(w.t.Context(), id); err != nil {
			return err
		}
	}
	writes, err := t.Bind(w.t.Context(), puts)
	if err != nil {
		return err
	}
	for _, p := range puts {
		writes = append(writes, Row{Key: p.Key, Value: p.Value})
	}
	return w.commit(t.start, writes)
}

// restore replaces all rows by those of a backup, in a random order and in transactions of at most size rows.
func (w *world) restore(backup []Row, moment uint64, size int) {
	for _, row := range w.present("") {
		w.write(Row{Key: row.Key})
	}
	w.mark.Restoring, w.marked, w.ts = true, true, max(w.ts, RestoreAbove(moment))
	w.rand.Shuffle(len(backup), func(i, j int) { backup[i], backup[j] = backup[j], backup[i] })
	for rows := range slices.Chunk(backup, size) {
		w.write(rows...)
		w.pass(w.upTo(300 * time.Millisecond))
	}
	w.pass(w.upTo(3 * time.Second))
	w.mark = Mark{Restored: w.allocate()}
}
