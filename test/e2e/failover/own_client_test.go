//go:build e2e

package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// A fault is one of the measured failures. limit is the longest wait that any trial may have.
type fault struct {
	name          string
	victim        func(*testing.T, *process.Cluster) *process.Process
	fail, recover func(*process.Process)
	limit         time.Duration
}

var faults = []fault{
	{"store-killed", leadingStore, (*process.Process).Kill, (*process.Process).Start, 3 * time.Second},
	{"store-hangs", leadingStore, (*process.Process).Suspend, (*process.Process).Resume, 3 * time.Second},
	{"scheduler-killed", leaderOf, (*process.Process).Kill, (*process.Process).Start, 5 * time.Second},
	{"scheduler-hangs", leaderOf, (*process.Process).Suspend, (*process.Process).Resume, 5 * time.Second},
}

// TestFailoverOfPackageShoal measures the figures of docs/operate/sizing.md: the longest wait of any call of
// a light load while a process fails. One client outlives all trials, as a program would. No call may fail,
// and each transaction must count exactly once. `make measure` lists the variables that select the trials.
func TestFailoverOfPackageShoal(t *testing.T) {
	size.OnlyFull(t)
	selected := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return !slices.Contains(words("FAULTS", f.name), f.name)
	})
	require.Len(t, words("FAULTS", strings.Repeat("any ", len(faults))), len(selected), "FAULTS has an unknown name")
	bin, trials := process.Binary(t), number(t, words("TRIALS", "10")[0])
	for _, regions := range words("REGIONS", "6 1100") {
		t.Run(regions+"-regions", func(t *testing.T) {
			c := process.StartGroup(t, bin, 3, 3)
			load := newLightLoad(t, c, number(t, regions))
			for _, f := range selected {
				load.measure(t, c, f, trials)
			}
			load.checkSum(t)
		})
	}
}

// words returns the list in an environment variable.
func words(variable, byDefault string) []string {
	return strings.Fields(strings.ReplaceAll(cmp.Or(os.Getenv(variable), byDefault), ",", " "))
}

func number(t *testing.T, word string) int {
	n, err := strconv.Atoi(word)
	require.NoError(t, err)
	require.Positive(t, n)
	return n
}

// mostLeading returns the index of the store that leads most regions, and their number.
func mostLeading(c *process.Cluster) (store, leaders int) {
	var list struct {
		Stores []struct {
			Store  struct{ Address string }
			Status struct {
				Leaders int `json:"leader_count"`
			}
		}
	}
	c.Ask("/pd/api/v1/stores", &list)
	for _, s := range list.Stores {
		if s.Status.Leaders > leaders {
			store, leaders = slices.Index(c.Addrs, s.Store.Address), s.Status.Leaders
		}
	}
	return store, leaders
}

func leadingStore(_ *testing.T, c *process.Cluster) *process.Process {
	store, _ := mostLeading(c)
	return c.Stores[store]
}

// awaitRecovery waits until all processes serve, and the last victim has got leaders back.
func (l *lightLoad) awaitRecovery(t *testing.T, c *process.Cluster) {
	leaderOf(t, c)
	for i := range c.Stores { // the scheduler does not notice a short failure
		require.Eventually(t, func() bool {
			_, status := c.Request(http.MethodGet, "http://"+c.Status[i]+"/ready", "")
			return status == http.StatusOK
		}, requestTimeout, 10*poll)
	}
	c.WaitWhole()
	require.Eventually(t, func() bool { // a store that has hung repeatedly gets no leaders for minutes
		_, leaders := mostLeading(c)
		return leaders > 0 && leaders <= l.regions*2/5+1
	}, 10*requestTimeout, 10*poll, "the leaders are balanced")
}

const (
	loadKeys     = 110_000
	loadInterval = 10 * time.Millisecond
	// The load of a trial begins before the fault, and continues after it.
	beforeFault, afterFault = 3 * time.Second, 3 * time.Second
)

// lightLoad gets random keys, and adds one to two random keys in each transaction.
type lightLoad struct {
	db      *shoal.DB
	regions int
	// The load begins a get and a transaction in each interval, whether or not the earlier ones have ended.
	interval time.Duration

	mu           sync.Mutex
	longest      time.Duration
	failures     []error
	committed    int
	undetermined int
}

func loadKey(n int) []byte { return fmt.Appendf(nil, "%06d", n) }

func newLightLoad(t *testing.T, c *process.Cluster, regions int) *lightLoad {
	db, err := shoal.Open(t.Context(), c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	require.NoError(t, db.Delete(t.Context(), loadKey(0))) // earlier releases split an unused cluster at raw keys
	var boundaries []string
	for i := regions - 1; i > 0; i-- { // descending, because Split divides the first region
		boundaries = append(boundaries, string(loadKey(i*loadKeys/regions)))
	}
	for some := range slices.Chunk(boundaries, 100) {
		slices.Reverse(some)
		want := len(c.Regions()) + len(some)
		c.Split(some...)
		require.Eventually(t, func() bool { return len(c.Regions()) == want }, requestTimeout, 10*poll)
	}
	c.WaitSettled()
	l := &lightLoad{db: db, regions: regions, interval: loadInterval}
	l.checkSum(t) // the client learns all routes
	return l
}

// measure runs the trials of a fault, and prints their results.
func (l *lightLoad) measure(t *testing.T, c *process.Cluster, f fault, trials int) {
	var waits []time.Duration
	l.failures = nil
	for range trials {
		l.awaitRecovery(t, c)
		var calls sync.WaitGroup
		l.longest = 0
		l.beginCalls(&calls, beforeFault+rand.N(time.Second)) // the fault meets the timers at any phase
		victim := f.victim(t, c)
		f.fail(victim)
		l.beginCalls(&calls, afterFault)
		calls.Wait()
		f.recover(victim)
		waits = append(waits, l.longest.Round(10*time.Millisecond))
	}
	sorted := slices.Sorted(slices.Values(waits))
	fmt.Printf("%-16s %4d regions: median %v, longest %v, %d failed calls; trials: %v\n",
		f.name, l.regions, sorted[trials/2], sorted[trials-1], len(l.failures), waits)
	require.Len(t, c.Regions(), l.regions, "no regions have merged")
	if len(l.failures) > 0 {
		t.Errorf("%s: the first failure: %v", f.name, l.failures[0])
	}
	if sorted[trials-1] > f.limit {
		t.Errorf("%s: a call has waited for longer than %v", f.name, f.limit)
	}
}

func (l *lightLoad) beginCalls(calls *sync.WaitGroup, d time.Duration) {
	ticker := time.NewTicker(l.interval)
	defer ticker.Stop()
	for began := time.Now(); time.Since(began) < d; <-ticker.C {
		calls.Go(func() { l.call(l.get) })
		calls.Go(func() { l.call(l.add) })
	}
}

func (l *lightLoad) call(run func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	began := time.Now()
	err := run(ctx)
	took := time.Since(began)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.longest = max(l.longest, took); err != nil {
		l.failures = append(l.failures, err)
	}
}

func (l *lightLoad) get(ctx context.Context) error {
	if _, err := l.db.Get(ctx, loadKey(rand.N(loadKeys))); !errors.Is(err, shoal.ErrNotFound) {
		return err
	}
	return nil
}

func (l *lightLoad) add(ctx context.Context) error {
	first, second := loadKey(rand.N(loadKeys)), loadKey(rand.N(loadKeys))
	err := l.db.Update(ctx, func(tx *shoal.Tx) error { return cmp.Or(tx.Add(first, 1), tx.Add(second, 1)) })
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.committed++
	} else if errors.Is(err, shoal.ErrUndetermined) {
		l.undetermined++
	}
	return err
}

// checkSum checks that each transaction has counted exactly once, or at most once if it was undetermined.
func (l *lightLoad) checkSum(t *testing.T) {
	sum := 0
	for row, err := range l.db.Scan(t.Context(), shoal.Range{End: loadKey(loadKeys)}) {
		require.NoError(t, err)
		sum += number(t, string(row.Value))
	}
	require.GreaterOrEqual(t, sum, 2*l.committed, "a commit is lost")
	require.LessOrEqual(t, sum, 2*(l.committed+l.undetermined), "%d commits were undetermined", l.undetermined)
}
