//go:build sim

package sim

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// effects check that a nemesis had its specific effect on the run, in addition to its steps.
var effects = map[string]func(t *testing.T, calm, r Result){
	"kill":      func(t *testing.T, _, r Result) { require.Positive(t, r.Counts.Kills) },
	"suspend":   func(t *testing.T, _, r Result) { require.Positive(t, r.Counts.Suspensions) },
	"partition": func(t *testing.T, _, r Result) { require.Positive(t, r.Counts.Cuts) },
	"cut":       func(t *testing.T, _, r Result) { require.Positive(t, r.Counts.Cuts) },
	"flap": func(t *testing.T, _, r Result) {
		require.Greater(t, r.Counts.Cuts, r.Counts.Faults["flap"], "a link flaps more than once")
	},
	"loss":     func(t *testing.T, calm, r Result) { require.Greater(t, r.Counts.Lost, calm.Counts.Lost+10) },
	"eio":      func(t *testing.T, _, r Result) { require.Positive(t, r.Counts.DiskFailures) },
	"flip-log": func(t *testing.T, _, r Result) { require.Positive(t, r.Counts.DiskFailures) },
	"full":     func(t *testing.T, _, r Result) { require.Positive(t, r.Counts.DiskFailures) },
	"transfer": func(t *testing.T, calm, r Result) { require.Greater(t, r.Counts.Elections, calm.Counts.Elections) },
	"remove": func(t *testing.T, calm, r Result) {
		require.Greater(t, r.Counts.Snapshots, calm.Counts.Snapshots, "a new peer needs one")
	},
}

// alone returns a run with one kind of fault. The cluster keeps short logs, so that it needs snapshots.
func alone(seed uint64, name string) Config {
	cfg := Default(seed)
	cfg.Duration, cfg.LostAfter = 30*time.Second, 3*time.Second
	cfg.Machine.LogGC.Ticks, cfg.Machine.LogGC.Threshold, cfg.Machine.LogGC.Count = 2, 3, 10
	if name != "" {
		cfg.Faults = map[string]float64{name: 3}
	}
	if name == "merge" {
		cfg.Faults["split"] = 3
	}
	if name == "flip" {
		cfg.Faults["remove"] = 3 // to cause snapshots
	}
	return cfg
}

// Every nemesis has an effect by itself, and the cluster recovers from it.
func TestEachNemesisAlone(t *testing.T) {
	t.Parallel()
	calms := make(map[uint64]Result)
	for seed := uint64(1); seed <= size.Pick[uint64](1, 3); seed++ {
		calms[seed] = Run(alone(seed, ""), nil)
	}
	for _, name := range Nemeses() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed, calm := range calms {
				r := Run(alone(seed, name), nil)
				require.NoError(t, r.Err())
				require.Positive(t, r.Counts.Faults[name], "seed %d", seed)
				require.NotEqual(t, calm.Hash, r.Hash, "seed %d: it was as if nothing had happened", seed)
				require.Greater(t, r.Counts.Answered, 100, "seed %d", seed)
				if check := effects[name]; check != nil {
					check(t, calm, r)
				}
			}
		})
	}
}

// S2: a snapshot file with a flipped bit is rejected, and the peer gets another one.
func TestFlippedSnapshotsAreReplaced(t *testing.T) {
	t.Parallel()
	flips := 0
	for seed := uint64(1); seed <= 6; seed++ {
		r := Run(alone(seed, "flip"), nil)
		require.NoError(t, r.Err())
		flips += r.Counts.Flips
	}
	require.Greater(t, flips, 5)
}

// The same seed gives the same run, whatever faults it draws, and the cluster recovers at the end.
func TestFaultyRunsRepeat(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= size.Pick[uint64](3, 30); seed++ {
		cfg := Draw(seed)
		cfg.Duration = 30 * time.Second
		first := Run(cfg, nil)
		require.NoError(t, first.Err(), "%s", cfg)
		require.Less(t, first.Healed, 2*recovery+quiet, "to come right, and then to rest")
		require.Equal(t, first, Run(cfg, nil), "seed %d does not repeat itself", seed)
	}
}

// A run's configuration and steps define it completely: after a round trip through a file they give the same
// run.
func TestReplay(t *testing.T) {
	t.Parallel()
	for seed := uint64(1); seed <= 5; seed++ {
		cfg := Draw(seed)
		cfg.Duration = 20 * time.Second
		first := Run(cfg, nil)
		file, err := (&Replay{Config: cfg, Steps: Plan(cfg), Hash: first.Hash}).JSON()
		require.NoError(t, err)
		read, err := ReadReplay(file)
		require.NoError(t, err)
		require.Equal(t, cfg, read.Config)
		again := Play(read.Config, read.Steps, nil)
		require.Equal(t, read.Hash, again.Hash)
		require.Equal(t, first, again)
	}
	_, err := ReadReplay([]byte(`{"steps": [{"do": "flood"}]}`))
	require.ErrorContains(t, err, `there is no nemesis "flood"`)
}

// Every kind of fault has an effect once in twenty short runs or more often, and no two seeds draw the same
// configuration.
func TestSwarm(t *testing.T) {
	t.Parallel()
	hits, lines := make(map[string]int), make(map[string]bool)
	failures, flips := 0, 0
	seeds := size.Pick(100, 200)
	for seed := uint64(1); seed <= uint64(seeds); seed++ {
		cfg := Draw(seed)
		require.Equal(t, cfg, Draw(seed))
		b, err := json.Marshal(cfg)
		require.NoError(t, err)
		var read Config
		require.NoError(t, json.Unmarshal(b, &read))
		require.Equal(t, cfg, read)
		cfg.Seed, cfg.Duration = 0, 5*time.Second
		require.False(t, lines[cfg.String()], "seed %d draws what another one did", seed)
		require.NotContains(t, cfg.String(), "\n")
		lines[cfg.String()] = true
		cfg.Seed = seed
		r := Run(cfg, nil)
		require.NoError(t, r.Err(), "%s", cfg)
		for name, n := range r.Counts.Faults {
			hits[name] += n
		}
		failures, flips = failures+r.Counts.DiskFailures, flips+r.Counts.Flips
	}
	for _, name := range Nemeses() {
		require.Greater(t, hits[name], seeds/20, "%s hits somebody too seldom", name)
	}
	require.Positive(t, failures)
	require.Positive(t, flips)
}

// A run with an artificial failure that needs two steps out of many is reduced to these two, with the same
// result each time.
func TestShrinkFindsTheTwoThatMatter(t *testing.T) {
	cfg := Default(3)
	cfg.Duration, cfg.Clients = 40*time.Second, 2
	cfg.Faults = map[string]float64{"loss": 3, "duplicate": 3, "calendar": 3, "kill": 1, "stall": 3}
	steps := Plan(cfg)
	require.Greater(t, len(steps), 20)
	var first, last Step
	for _, s := range steps {
		if s.Do == "kill" && first.Do == "" {
			first = s
		}
		if s.Do == "stall" {
			last = s
		}
	}
	has := func(r Result) bool { return r.Counts.Faults["kill"] > 0 && r.Counts.Faults["stall"] > 0 }
	require.NotEmpty(t, first.Do)
	require.NotEmpty(t, last.Do)

	runs, told := 0, len(steps)
	s := &Shrinking{Fails: has, Budget: 200, Progress: func(n, left int) {
		runs = n
		require.LessOrEqual(t, left, told)
		told = left
	}}
	short, kept := s.Shrink(cfg, steps)
	require.Len(t, kept, 2)
	require.ElementsMatch(t, []string{"kill", "stall"}, []string{kept[0].Do, kept[1].Do})
	require.Less(t, short.Duration, cfg.Duration)
	require.True(t, has(Play(short, kept, nil)))
	require.Equal(t, 2, told)
	require.Less(t, runs, 100)

	told = len(steps)
	shortAgain, keptAgain := s.Shrink(cfg, steps)
	require.Equal(t, short, shortAgain)
	require.Equal(t, kept, keptAgain)
}

// P1, P2, P10: schedulers die, are suspended or cut off, and their calendars jump. All timestamps and IDs
// increase, and no saved state is lost.
func TestSchedulersFailOver(t *testing.T) {
	changes := 0
	for seed := uint64(1); seed <= 12; seed++ {
		first := Run(stormy(seed), nil)
		require.NoError(t, first.Err())
		require.Equal(t, first, Run(stormy(seed), nil), "seed %d does not repeat itself", seed)
		changes += first.Counts.SchedulerChanges
	}
	require.Greater(t, changes, 12*4, "too few failovers to mean anything")
}
