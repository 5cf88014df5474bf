package spool

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	tikverr "github.com/tikv/client-go/v2/error"

	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

// fakeStores are all versions of all keys, with faults. The first byte of a key is its region.
type fakeStores struct {
	mu         sync.Mutex
	rng        *rand.Rand
	last       uint64 // timestamp
	versions   map[string][]version
	commits    map[uint64]uint64        // by start; 0 means rolled back
	down       map[uint64]bool          // regions
	collected  uint64                   // the safe point
	deleted    uint64                   // the newest deletion that gc has removed
	loseAnswer int                      // percentage of commits that end without an answer
	refuse     func([]queue.Pair) error // may reject a commit
}

type version struct {
	commit uint64
	value  string
	start  uint64
}

func newFakeStores(seed uint64) *fakeStores {
	return &fakeStores{
		rng: rand.New(rand.NewPCG(seed, 0)), versions: make(map[string][]version), commits: make(map[uint64]uint64),
		down: make(map[uint64]bool),
	}
}

// next returns a timestamp. The caller holds mu.
func (f *fakeStores) next() uint64 {
	f.last = max(f.last+1, machine.Timestamp(time.Now().UnixMilli()))
	return f.last
}

func (f *fakeStores) now() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.next()
}

func (f *fakeStores) setDown(region uint64, down bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.down[region] = down
}

func (f *fakeStores) history(key string) []version {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.versions[key])
}

// fakeClient is the cluster as one process sees it. The process can be killed.
type fakeClient struct {
	*fakeStores
	killed *atomic.Bool
}

var errDown = errors.New("the region has no majority")

// serves returns an error if a region cannot answer. The caller holds mu.
func (f *fakeClient) serves(keys ...[]byte) error {
	if f.killed.Load() {
		return errors.New("killed")
	}
	for _, key := range keys {
		if f.down[uint64(key[0])] {
			return errDown
		}
	}
	return nil
}

func (f *fakeClient) timestamp(context.Context) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.next(), f.serves()
}

func (f *fakeClient) region(_ context.Context, key []byte) (uint64, error) {
	return uint64(key[0]), nil
}

func (f *fakeClient) newest(_ context.Context, at uint64, keys [][]byte) ([]machine.Evidence, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	found := make([]machine.Evidence, len(keys))
	for i, key := range keys {
		for _, v := range f.versions[string(key)] {
			if v.commit <= at {
				found[i].Newest = v.commit
			}
		}
		if found[i].Newest == 0 {
			found[i].Deleted = f.deleted
		}
	}
	return found, f.serves(keys...)
}

func (f *fakeClient) safePoint(context.Context) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.collected, f.serves()
}

func (f *fakeClient) commit(_ context.Context, start uint64, rows []queue.Pair) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.serves(keysOf(rows)...); err != nil {
		return 0, err
	}
	if f.refuse != nil {
		if err := f.refuse(rows); err != nil {
			return 0, classify(err)
		}
	}
	if _, ended := f.commits[start]; ended {
		return 0, errors.New("rolled back")
	}
	for _, r := range rows {
		if all := f.versions[string(r.Key)]; len(all) > 0 && all[len(all)-1].commit > start {
			return 0, &tikverr.ErrWriteConflict{}
		}
	}
	lost := f.rng.IntN(100)
	if lost < f.loseAnswer/2 {
		return 0, errors.New("the request was lost")
	}
	commit := f.next()
	f.commits[start] = commit
	for _, r := range rows {
		f.versions[string(r.Key)] = append(f.versions[string(r.Key)], version{commit, string(r.Value), start})
	}
	if lost < f.loseAnswer {
		return 0, errors.New("the answer was lost")
	}
	return commit, nil
}

func (f *fakeClient) outcome(_ context.Context, a queue.Attempt) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.serves(a.Primary); err != nil {
		return 0, err
	}
	if f.rng.IntN(4) == 0 {
		return 0, errUndecided
	}
	commit := f.commits[a.Start]
	f.commits[a.Start] = commit // without a commit, it is rolled back now
	return commit, nil
}

func (f *fakeClient) replicated(_ context.Context, keys [][]byte) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last, f.serves(keys...)
}

func (f *fakeClient) close() {}

func (*fakeClient) identity() identity { return identity{} }

func (*fakeClient) replaced(context.Context) bool { return false }
