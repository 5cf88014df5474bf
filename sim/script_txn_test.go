package sim

import (
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/kv/request"
	control "github.com/shoal-kv/shoal/scheduler/machine"
)

// This file has the steps for transactions. Each sends one request. Unlike the simulator's clients, a script
// may send any requests in any order.

// lockLife is the TTL of a script's locks, in milliseconds.
const lockLife = 3000

// timestamps gets new timestamps from the schedulers.
func (s *script) timestamps(names []string) error {
	for _, name := range names {
		var ts uint64
		var ask func()
		ask = func() {
			s.c.sched.timestamps(s.hand, 1, func(_, last uint64) {
				if ts = last; ts == 0 {
					ask()
				}
			})
		}
		ask()
		if err := s.until(10*time.Second, func() bool { return ts > 0 }); err != nil {
			return err
		}
		s.stamps[name] = ts
	}
	return nil
}

// viewAll reads all keys with a client that knows no region yet.
func (s *script) viewAll([]string) error {
	cl := &client{c: s.c, p: s.hand, rng: s.c.w.Rand("view"), keys: s.c.spaces[0]}
	err, over := errors.New("the view has not ended"), false
	cl.spawn(10*time.Second, func(t *thread) {
		for dead := true; dead && t.sleep(time.Millisecond); {
			ctx := t.ownContext()
			err = cl.own().Begin().Scan(ctx, keyclient.Scan{}, func(keyclient.Row) bool { return true })
			dead = *ctx.dead
		}
		over = true
	})
	if failed := s.until(time.Minute, func() bool { return over }); failed != nil {
		return failed
	}
	return err
}

// moveSafePoint moves the txn safe point.
func (s *script) moveSafePoint(w []string) error {
	point := s.stamps[w[0]]
	s.c.txns.history.Collected(point)
	hand := &client{c: s.c, p: s.hand}
	hand.spawn(10*time.Second, func(t *thread) {
		t.order(func(m *control.Term, at control.Now) (*control.Save, error) {
			_, _, save, err := m.AdvanceTxnSafePoint(point, at)
			return save, err
		})
	})
	return s.until(30*time.Second, func() bool {
		for _, st := range s.c.stores {
			if st.p.Up() && st.safePoint < point {
				return false
			}
		}
		return point > 0
	})
}

// txnWords are the words of a request after its name: keys, and the request's other parameters. Words with a
// = and the names of options come last.
type txnWords struct {
	s     *script
	words []string
	keys  [][]byte
	err   error
}

// stamp returns the timestamp that the i-th word names. T+2m is two minutes after T.
func (w *txnWords) stamp(i int) uint64 {
	if i < len(w.words) {
		name, ahead, later := strings.Cut(w.words[i], "+")
		d, err := time.ParseDuration(ahead)
		if ts, ok := w.s.stamps[name]; ok && (!later || err == nil) {
			return ts + timestamp.Span(d)
		}
	}
	w.err = errors.Errorf("word %d behind the request's name is no timestamp", i+1)
	return 0
}

// option reports whether an option is present, and returns its value.
func (w *txnWords) option(name string) (value string, there bool) {
	for _, word := range w.words {
		if option, value, _ := strings.Cut(word, "="); option == name {
			return value, true
		}
	}
	return "", false
}

// primary returns the transaction's primary key.
func (w *txnWords) primary() []byte {
	if key, ok := w.option("primary"); ok {
		return []byte(key)
	}
	return w.keys[0]
}

func splitKeys(word string) (keys [][]byte) {
	for _, key := range strings.Split(word, ",") {
		keys = append(keys, []byte(key))
	}
	return keys
}

// txnRequest returns the request of a step for its keys and further words, or nil if the step sends none.
func (s *script) txnRequest(ctx *kvrpcpb.Context, what string, words []string) (request.Request, error) {
	w := &txnWords{s: s, words: words, keys: splitKeys(words[0])}
	var req request.Request
	switch what {
	case "get", "read", "past":
		ctx.ReplicaRead, ctx.StaleRead = what == "read", what == "past"
		req = &kvrpcpb.GetRequest{Context: ctx, Key: w.keys[0], Version: w.stamp(1)}
	case "prewrite":
		req = w.prewrite(ctx)
	case "lock":
		q := &kvrpcpb.PessimisticLockRequest{
			Context: ctx, PrimaryLock: w.primary(), StartVersion: w.stamp(1), ForUpdateTs: w.stamp(2), LockTtl: lockLife,
			WaitTimeout: -1,
		}
		if _, waits := w.option("wait"); waits {
			q.WaitTimeout = 0
		}
		if _, forced := w.option("force"); forced {
			q.WakeUpMode = kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeForceLock
		}
		for _, key := range w.keys {
			q.Mutations = append(q.Mutations, &kvrpcpb.Mutation{Op: kvrpcpb.Op_PessimisticLock, Key: key})
		}
		req = q
	case "commit":
		req = &kvrpcpb.CommitRequest{Context: ctx, Keys: w.keys, StartVersion: w.stamp(1), CommitVersion: w.stamp(2)}
	case "rollback":
		req = &kvrpcpb.BatchRollbackRequest{Context: ctx, Keys: w.keys, StartVersion: w.stamp(1)}
	case "status":
		_, pessimistic := w.option("pessimistic")
		caller, _ := w.option("caller")
		req = &kvrpcpb.CheckTxnStatusRequest{
			Context: ctx, PrimaryKey: w.keys[0], LockTs: w.stamp(1), CurrentTs: w.stamp(2), RollbackIfNotExist: true,
			VerifyIsPrimary: true, ResolvingPessimisticLock: pessimistic, CallerStartTs: s.stamps[caller],
		}
	case "secondaries":
		req = &kvrpcpb.CheckSecondaryLocksRequest{Context: ctx, Keys: w.keys, StartVersion: w.stamp(1)}
	default:
		return nil, nil
	}
	return req, w.err
}

func (w *txnWords) prewrite(ctx *kvrpcpb.Context) request.Request {
	start := w.stamp(2)
	others, async := w.option("async")
	_, onePhase := w.option("1pc")
	q := &kvrpcpb.PrewriteRequest{
		Context: ctx, PrimaryLock: w.primary(), StartVersion: start, LockTtl: lockLife, MinCommitTs: start + 1,
		UseAsyncCommit: async, TryOnePc: onePhase,
	}
	if others != "" {
		q.Secondaries = splitKeys(others)
	}
	name, locked := w.option("locked")
	if q.ForUpdateTs = w.s.stamps[name]; locked && q.ForUpdateTs == 0 {
		w.err = errors.Errorf("%q is no timestamp", name)
	}
	if key, there := w.option("absent"); there {
		q.Mutations = append(q.Mutations, &kvrpcpb.Mutation{Op: kvrpcpb.Op_CheckNotExists, Key: []byte(key)})
	}
	for _, key := range w.keys {
		m := &kvrpcpb.Mutation{Op: kvrpcpb.Op_Put, Key: key, Value: []byte(w.words[1])}
		switch w.words[1] {
		case "-":
			m = &kvrpcpb.Mutation{Op: kvrpcpb.Op_Del, Key: key}
		case "=":
			m = &kvrpcpb.Mutation{Op: kvrpcpb.Op_Lock, Key: key}
		case "?":
			m = &kvrpcpb.Mutation{Op: kvrpcpb.Op_CheckNotExists, Key: key}
		}
		q.Mutations = append(q.Mutations, m)
		if locked {
			q.PessimisticActions = append(q.PessimisticActions, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK)
		}
	}
	return q
}

// took records the answer to a transaction's request.
func (a *try) took(resp any) {
	answer, ok := resp.(interface{ GetRegionError() *errorpb.Error })
	if !ok {
		a.err = "no answer"
		return
	}
	if a.err = errorText(answer.GetRegionError(), ""); a.err != "" {
		return
	}
	if r, ok := resp.(interface{ GetError() *kvrpcpb.KeyError }); ok {
		a.err = errorText(r.GetError(), "")
	}
	if r, ok := resp.(interface{ GetErrors() []*kvrpcpb.KeyError }); ok && len(r.GetErrors()) > 0 {
		a.err = r.GetErrors()[0].String()
	}
	ends := map[bool]string{true: "committed", false: "rolled-back"}
	switch r := resp.(type) {
	case *kvrpcpb.GetResponse:
		if a.value = string(r.Value); r.NotFound {
			a.value = "-"
		}
	case *kvrpcpb.CheckTxnStatusResponse:
		if a.value = ends[r.CommitVersion > 0]; r.LockTtl > 0 {
			a.value = "alive"
		}
	case *kvrpcpb.CheckSecondaryLocksResponse:
		if a.value = ends[r.CommitTs > 0]; len(r.Locks) > 0 {
			a.value = "locked"
		}
	}
}
