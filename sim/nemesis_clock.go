package sim

import "time"

// Clocks run too fast or too slow, and calendars jump. Leases must be safe for the drift that is drawn here.

const (
	// maxDrift is the largest deviation of a clock's rate. The product promises nothing beyond it.
	maxDrift = 0.1
	// maxJump is the largest error of a calendar.
	maxJump = 28 * time.Hour
)

func clockNemeses() []nemesis {
	return []nemesis{
		{name: "drift", every: 8 * time.Second, draw: drawDrift, do: doDrift},
		{name: "calendar", every: 8 * time.Second, draw: drawCalendar, do: doCalendar},
		{name: "ahead", every: 25 * time.Second, draw: drawAhead, do: doCalendar},
	}
}

// drawDrift draws the distance from maxDrift on a logarithmic scale, so that most rates are just inside it.
func drawDrift(d *draft) Step {
	drift := pick(d.rng, -maxDrift, maxDrift) * (1 - d.amount(0.001, 1))
	return Step{Who: []string{d.server()}, Amount: 1 + drift, For: d.between(time.Second, 60*time.Second)}
}

func doDrift(c *Cluster, s Step) (func(), bool) {
	who := c.who(s, s.Who)
	for _, p := range who {
		p.Drift(s.Amount)
	}
	return func() {
		for _, p := range who {
			p.Drift(1)
		}
	}, len(who) > 0
}

// jump draws a calendar's jump in seconds, forward or back.
func (d *draft) jump() float64 { return pick(d.rng, -1.0, 1.0) * d.errorUpTo(maxJump).Seconds() }

func drawCalendar(d *draft) Step {
	return Step{Who: []string{d.server()}, Amount: d.jump(), For: d.between(time.Second, 60*time.Second)}
}

// drawAhead draws the seconds by which the clocks of all schedulers are ahead for some time. So timestamps
// jump, whichever scheduler leads, and afterwards they advance slowly. Half of the jumps are hours, whose
// effect lasts for the rest of the run.
func drawAhead(d *draft) Step {
	ahead := pick(d.rng, d.errorUpTo(time.Hour), d.between(time.Hour, maxJump))
	s := Step{Amount: ahead.Seconds(), For: d.between(time.Second, 20*time.Second)}
	for i := range d.cfg.Schedulers {
		s.Who = append(s.Who, schedulerName(i+1))
	}
	return s
}

func doCalendar(c *Cluster, s Step) (func(), bool) {
	who := c.who(s, s.Who)
	for _, p := range who {
		p.StepWall(time.Duration(s.Amount * float64(time.Second)))
	}
	return func() {
		for _, p := range who {
			p.SetWallRight()
		}
	}, len(who) > 0
}
