package conn

import (
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/client/keyclient"
)

// No caller waits for the commit records of a parallel commit. Sent at once, they would cost their own
// messages and syncs in all stores, and the caller's next transaction would wait behind these syncs. So they
// wait briefly for the next writes of the process.
//
// The keys stay locked meanwhile, and whoever needs one waits in its store. So the records leave as soon as
// this process sends any request but a get of other keys. The requests of other processes, and those that
// already wait at a lock, take at most maxCommitDelay longer.
//
// The delay begins with the answer to the prewrites, and not with the request for the commit. That request
// comes from another goroutine, and the caller's next read could overtake it unnoticed.

// maxCommitDelay is enough for the timestamp and the first reads of a next transaction. It must be far below
// the time for which a store lets a request wait at a lock (request.MaxCommitWait).
const maxCommitDelay = 5 * time.Millisecond

// commitDelay has the keys whose commit records may wait, and the end of that wait.
type commitDelay struct {
	keys  map[string]struct{}
	until time.Time
}

func (d *commitDelay) has(key []byte) bool {
	_, has := d.keys[string(key)]
	return has
}

// allows reports whether the delay may last although the process sends a request.
func (d *commitDelay) allows(req keyclient.Request) bool {
	switch req := req.(type) {
	case *kvrpcpb.GetRequest:
		return !d.has(req.Key)
	case *kvrpcpb.BatchGetRequest:
		return !slices.ContainsFunc(req.Keys, d.has)
	case *kvrpcpb.CommitRequest:
		return slices.ContainsFunc(req.Keys, d.has)
	}
	return false
}

// delayCommit begins a delay, or adds keys to it, if calls are the prewrites of a parallel commit.
func (s *stage) delayCommit(calls []keyclient.Call) {
	if first, _ := calls[0].Request.(*kvrpcpb.PrewriteRequest); !first.GetUseAsyncCommit() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.delay.Load()
	if d == nil {
		d = &commitDelay{make(map[string]struct{}), time.Now().Add(maxCommitDelay)}
		s.delay.Store(d)
	}
	for i := range calls {
		prewrite, _ := calls[i].Request.(*kvrpcpb.PrewriteRequest)
		for _, m := range prewrite.GetMutations() {
			d.keys[string(m.Key)] = struct{}{}
		}
	}
}

// delayAllows reports whether there is no delay, or one that allows all calls.
func (s *stage) delayAllows(calls []keyclient.Call) bool {
	d := s.delay.Load()
	if d == nil {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(calls, func(c keyclient.Call) bool { return !d.allows(c.Request) })
}

// endDelay lets the commit records leave.
func (s *stage) endDelay() {
	s.delay.Store(nil)
	s.start()
}
