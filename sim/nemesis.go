package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/sim/world"
)

// Step is one fault and its duration. The steps of a run are drawn before it begins (Plan), so a run is
// completely defined by its Config and its Steps: it can be repeated, even without some of the steps.
type Step struct {
	// At is relative to the beginning of the phase with faults. For is 0 if the fault needs no end.
	At  time.Duration `json:"at"`
	For time.Duration `json:"for,omitempty"`
	// Do is the name of the nemesis, How its variant.
	Do  string `json:"do"`
	How string `json:"how,omitempty"`
	// Who and With are the affected processes: their names, or "leader" and "follower" for those that have this
	// role at that time in the region that contains Key.
	Who  []string `json:"who,omitempty"`
	With []string `json:"with,omitempty"`
	Key  string   `json:"key,omitempty"`
	// Amount is a parameter of the nemesis.
	Amount float64 `json:"amount,omitempty"`
}

// String returns the step as one line.
func (s Step) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", s.At, s.Do)
	if s.How != "" {
		b.WriteString(" " + s.How)
	}
	if len(s.Who) > 0 {
		b.WriteString(" " + strings.Join(s.Who, ","))
	}
	if len(s.With) > 0 {
		b.WriteString(" from " + strings.Join(s.With, ","))
	}
	if s.Key != "" {
		b.WriteString(" at " + s.Key)
	}
	if s.Amount != 0 {
		fmt.Fprintf(&b, " %.3g", s.Amount)
	}
	if s.For > 0 {
		fmt.Fprintf(&b, " for %s", s.For)
	}
	return b.String()
}

// nemesis is one kind of fault. Each has its own random stream.
type nemesis struct {
	name string
	// every is the mean time between two steps at strength 1.
	every time.Duration
	// aimed is set if the steps have a Key that selects a region.
	aimed bool
	// draw returns a step without its At.
	draw func(d *draft) Step
	// do performs a step, and returns a function that ends the fault, if it needs an end. It is called after For
	// or earlier. done is false if the step had no target, for example because the region has no leader.
	do func(c *Cluster, s Step) (undo func(), done bool)
}

// nemeses returns all kinds of faults. A new kind needs a file with a function that returns it, and a line
// here. Simultaneous steps are performed in this order.
func nemeses() []nemesis {
	return slices.Concat(
		processNemeses(),
		clockNemeses(),
		networkNemeses(),
		weatherNemeses(),
		diskNemeses(),
		memberNemeses(),
		replaceNemeses(),
		copyNemeses(),
		regionNemeses(),
		schedulerNemeses(),
		damageNemeses(),
		tickerNemeses(),
		hangNemeses(),
		snapshotNemeses(),
		rotNemeses(),
		lateNemeses(),
		answerNemeses(),
	)
}

// Nemeses returns the names of the kinds of faults for Config.Faults.
func Nemeses() []string {
	var names []string
	for _, n := range nemeses() {
		names = append(names, n.name)
	}
	return names
}

// Plan draws the steps of a run, ordered by time.
func Plan(cfg Config) []Step {
	var steps []Step
	keys := world.Stream(cfg.Seed, "nemesis keys")
	for _, n := range nemeses() {
		strength := cfg.Faults[n.name]
		if strength <= 0 {
			continue
		}
		d := &draft{cfg: &cfg, rng: world.Stream(cfg.Seed, "nemesis/"+n.name)}
		for at := time.Duration(0); ; {
			at += time.Duration(float64(n.every) / strength * d.rng.ExpFloat64())
			if at >= cfg.Duration {
				break
			}
			s := n.draw(d)
			s.At, s.Do = at.Truncate(time.Microsecond), n.name
			if n.aimed || slices.Contains(s.Who, leader) || slices.Contains(s.With, leader) || slices.Contains(s.Who, follower) {
				s.Key = drawKey(keys)
			}
			steps = append(steps, s)
		}
	}
	slices.SortStableFunc(steps, func(a, b Step) int { return int(a.At - b.At) })
	return steps
}

// Check returns an error if a user's steps are invalid.
func Check(steps []Step) error {
	known := Nemeses()
	for _, s := range steps {
		if !slices.Contains(known, s.Do) {
			return errors.Errorf("there is no nemesis %q; there are %s", s.Do, strings.Join(known, ", "))
		}
	}
	return nil
}

// faults are the present faults.
type faults struct {
	nemeses map[string]*nemesis
	// undo contains the faults that must end, in the order of their beginning.
	undo []*undoing
	// cuts counts, for each direction between two processes, the faults that cut it.
	cuts map[[2]int]int
}

type undoing struct {
	undo func()
	over bool
}

func (u *undoing) now() {
	if !u.over {
		u.over = true
		u.undo()
	}
}

func newFaults() faults {
	f := faults{nemeses: make(map[string]*nemesis), cuts: make(map[[2]int]int)}
	for _, n := range nemeses() {
		f.nemeses[n.name] = &n
	}
	return f
}

// strike schedules all steps.
func (c *Cluster) strike(steps []Step) {
	for _, s := range steps {
		c.w.After(s.At, func() { c.perform(s) })
	}
}

func (c *Cluster) perform(s Step) {
	aimed := s
	if s.Key != "" {
		aimed.Key = c.aimed(s.Key)
	}
	undo, done := c.faults.nemeses[s.Do].do(c, aimed)
	if !done {
		return
	}
	c.count(s.Do)
	text := s.String()
	c.w.Trace.Add(world.Fault, nil, []byte(text))
	c.w.Trace.Tell(world.Fault, nil, nil, text)
	if undo == nil {
		return
	}
	u := &undoing{undo: undo}
	c.faults.undo = append(c.faults.undo, u)
	c.w.After(s.For, u.now)
}

// count counts a fault that had an effect.
func (c *Cluster) count(fault string) { c.result.Counts.Faults[fault]++ }

// heal ends all faults: all processes run, the network works, the clocks are correct and the disks work.
func (c *Cluster) heal() {
	c.w.Trace.Add(world.Fault, nil, []byte("heal"))
	c.w.Trace.Tell(world.Fault, nil, nil, "everything is healed")
	for _, u := range c.faults.undo {
		u.now()
	}
	c.faults.undo = nil
	c.net.HealAll()
	c.net.Weather = world.Fair
	for _, s := range c.stores {
		s.disk.Heal()
	}
	for _, p := range c.servers() {
		p.Drift(1)
		p.SetWallRight()
		p.Resume()
		c.revive(p)
	}
}
