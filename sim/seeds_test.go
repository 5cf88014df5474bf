//go:build sim

package sim

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// eachSeed runs seeds 1 to n, one on each core.
func eachSeed(n uint64, visit func(seed uint64, r Result)) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	next := uint64(0)
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for {
				mu.Lock()
				next++
				seed := next
				mu.Unlock()
				if seed > n {
					return
				}
				r := Run(Draw(seed), nil)
				mu.Lock()
				visit(seed, r)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
}

// Runs with any faults that a seed may draw show no violation, and the cluster recovers within a minute of
// virtual time.
func TestSeeds(t *testing.T) {
	var answered, kills, snapshots, virtual int
	eachSeed(size.Pick[uint64](20, 1500), func(_ uint64, r Result) {
		if err := r.Err(); err != nil {
			t.Errorf("seed %d: %s\nto see it again: shoal sim --seed %d --html run.html", r.Seed, firstLine(err), r.Seed)
		}
		answered += r.Counts.Answered
		kills += r.Counts.Kills
		snapshots += r.Counts.Snapshots
		virtual += int(r.Virtual.Seconds())
	})
	t.Logf("%d virtual seconds, %d operations answered, %d kills, %d snapshots", virtual, answered, kills, snapshots)
	require.NotZero(t, kills)
	require.NotZero(t, snapshots)
}

// A seed gives the same run in every process, with any number of threads.
func TestProcessesAgree(t *testing.T) {
	n := size.Pick[uint64](3, 100)
	var first string
	for i, procs := range []string{"1", "2", "2"} {
		cmd := exec.Command(os.Args[0], hashesChild, fmt.Sprint(n))
		cmd.Env = append(os.Environ(), "GOMAXPROCS="+procs)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, string(out))
		var hashes []string
		for _, line := range strings.Split(string(out), "\n") {
			if strings.HasPrefix(line, "HASH ") {
				hashes = append(hashes, line)
			}
		}
		require.Len(t, hashes, int(n))
		if got := strings.Join(hashes, "\n"); i == 0 {
			first = got
		} else {
			require.Equal(t, first, got)
		}
	}
	t.Logf("%d of %d seeds are the same run in three processes", n, n)
}
