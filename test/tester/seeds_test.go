package tester

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	seedsFlag   = flag.String("seeds", "", "the seeds to run: 7, 7-20, or 7- for all from 7 on")
	forFlag     = flag.Duration("for", 0, "begin no seed after this time")
	planFlag    = flag.String("plan", "", "run the plan in this file for each seed, instead of the seed's own")
	withFlag    = flag.String("with", "", "skip the seeds that lack one of these features, separated by commas")
	withoutFlag = flag.String("without", "", "features that no seed uses, separated by commas")
	jobsFlag    = flag.Int("jobs", 1, "the number of seeds that run at once")
	goOnFlag    = flag.Bool("keep-going", false, "continue after a seed has failed")
	keepFlag    = flag.Bool("keep", false, "keep the directory of a seed that passes, too")
	shrinkFlag  = flag.Duration("shrink", 0, "the time for making a failing plan smaller")
	stuckFlag   = flag.Duration("stuck", 30*time.Second, "the time without progress after which a plain seed fails")
)

// campaign is a sequence of seeds. The flags replace its fields.
type campaign struct {
	start       Starter
	first, last uint64
	// duration ends the campaign early, unless it is 0.
	duration time.Duration
	// without are features that only the default seeds omit, and never those that all omit.
	without, never []string
	// slowness multiplies the time without progress that is allowed.
	slowness int
	// adapt changes each plan that is drawn, unless it is nil.
	adapt func(*Plan)
}

func (c *campaign) readFlags(t *testing.T) {
	if *forFlag != 0 {
		c.duration, c.last = *forFlag, math.MaxUint64
	}
	if *seedsFlag != "" {
		n, _ := fmt.Sscanf(*seedsFlag, "%d-%d", &c.first, &c.last)
		require.NotZero(t, n, "-seeds must be like 7, 7-20 or 7-")
		c.duration = *forFlag
		if strings.HasSuffix(*seedsFlag, "-") {
			c.last = math.MaxUint64
		} else if n == 1 {
			c.last = c.first
		}
	}
	if *seedsFlag != "" || *forFlag != 0 || *withoutFlag != "" {
		c.without = names(*withoutFlag)
	}
	require.Subset(t, Features(), slices.Concat(c.without, names(*withFlag)))
}

func names(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

func (c campaign) run(t *testing.T) {
	c.readFlags(t)
	began := time.Now()
	var next, seeds, commits atomic.Uint64
	next.Store(c.first)
	var jobs sync.WaitGroup
	for range *jobsFlag {
		jobs.Go(func() {
			for seed := next.Add(1) - 1; seed <= c.last && (*goOnFlag || !t.Failed()); seed = next.Add(1) - 1 {
				if c.duration != 0 && seed != c.first && time.Since(began) > c.duration {
					return
				}
				p := Draw(seed, slices.Concat(c.without, c.never)...)
				if c.adapt != nil {
					c.adapt(&p)
				}
				if !slices.ContainsFunc(names(*withFlag), func(name string) bool { return !slices.Contains(p.Features, name) }) {
					commits.Add(uint64(c.runSeed(t, p)))
					seeds.Add(1)
				}
			}
		})
	}
	jobs.Wait()
	t.Logf("%d seeds from %d on, with %d commits, in %v", seeds.Load(), c.first, commits.Load(), time.Since(began))
	require.NotZero(t, commits.Load()+uint64(len(*seedsFlag)), "no program has committed anything")
}

func (c campaign) runSeed(t *testing.T, p Plan) (commits int) {
	seed := p.Seed
	if *planFlag != "" {
		text, err := os.ReadFile(*planFlag)
		p = Plan{}
		if err != nil || json.Unmarshal(text, &p) != nil {
			t.Errorf("%s has no plan (%v)", *planFlag, err)
			return 0
		}
	}
	first, dir := c.runPlan(t, fmt.Sprint(seed), p)
	if len(first.Failures) == 0 || *shrinkFlag == 0 {
		return first.Commits
	}
	small := Shrink(p, time.Now().Add(*shrinkFlag), func(p Plan) bool {
		result, dir := c.runPlan(t, fmt.Sprint(seed, "-smaller"), p)
		_ = os.RemoveAll(dir)
		return slices.ContainsFunc(result.Failures, func(f Failure) bool { return f.Check == first.Failures[0].Check })
	})
	save(dir, "smallest.json", small.JSON())
	t.Logf("%s/smallest.json has the smallest plan that fails like seed %d:\n%s", dir, seed, small.JSON())
	return first.Commits
}

// runPlan keeps the run's directory if it fails. So does a server in this process that panics.
func (c campaign) runPlan(t *testing.T, name string, p Plan) (result Result, dir string) {
	t.Run(name, func(t *testing.T) {
		var err error
		dir, err = os.MkdirTemp("", "shoal-tester-"+name+"-")
		require.NoError(t, err)
		t.Cleanup(func() {
			if !t.Failed() && !*keepFlag {
				_ = os.RemoveAll(dir)
			}
		})
		result = Run(t, c.start, p, dir, *stuckFlag*time.Duration(max(1, c.slowness)))
		t.Logf("%d commits, %v", result.Commits, result.Kinds)
		for _, f := range result.Failures {
			t.Error(f)
		}
		if t.Failed() {
			t.Logf("slow steps: %q", result.Slow)
			t.Logf("%s has the plan, the history, the logs and all goroutines; the plan:\n%.6000s", dir, p.JSON())
		}
	})
	return result, dir
}

// The first seeds run on a cluster in this process, without the features that take long.
func TestSeedsInProcess(t *testing.T) {
	campaign{
		start: StartLocal, first: 1, last: 20, duration: 4 * time.Second,
		without: []string{"huge", "faults", "limits", "ttl", "close", "kill-program", "bank", "many-regions"},
	}.run(t)
}
