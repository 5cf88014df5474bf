package sim

import (
	"time"

	"github.com/pingcap/kvproto/pkg/disk_usage"

	"github.com/shoal-kv/shoal/sim/disk"
	"github.com/shoal-kv/shoal/sim/world"
)

// Disks hang, become slow, fail, fill up, and flip a bit of a snapshot or of the raft log. After a failed
// write the store must stop, and is started again. Whenever a store dies, unsynced data is lost; disk.crash
// draws how much.

func diskNemeses() []nemesis {
	return []nemesis{
		{name: "stall", every: 6 * time.Second, draw: drawStall, do: doStall},
		{name: "slow", every: 12 * time.Second, draw: drawSlow, do: doSlow},
		{name: "eio", every: 12 * time.Second, draw: drawEIO, do: doEIO},
		{name: "full", every: 20 * time.Second, draw: drawFull, do: doFull},
		{name: "flip", every: 10 * time.Second, draw: drawFlip, do: doFlip},
		{name: "space", every: 15 * time.Second, draw: drawSpace, do: doSpace},
		{name: "flip-log", every: 15 * time.Second, draw: drawFlipLog, do: doFlipLog},
	}
}

func (d *draft) store() []string {
	if world.Chance(d.rng, 0.3) {
		return []string{leader}
	}
	return d.stores(1)
}

func drawStall(d *draft) Step {
	return Step{Who: d.store(), For: d.errorUpTo(10 * time.Second)}
}

func doStall(c *Cluster, s Step) (func(), bool) {
	hit := c.whoStores(s)
	for _, st := range hit {
		st.disk.StalledUntil = c.w.Now() + world.Time(s.For)
	}
	return nil, len(hit) > 0
}

// drawSlow draws a slow disk: every operation takes Amount times as long.
func drawSlow(d *draft) Step {
	return Step{Who: d.store(), Amount: d.amount(2, 100), For: d.between(time.Second, 20*time.Second)}
}

func doSlow(c *Cluster, s Step) (func(), bool) {
	hit := c.whoStores(s)
	for _, st := range hit {
		st.disk.Slow = s.Amount
	}
	return func() {
		for _, st := range hit {
			st.disk.Slow = 1
		}
	}, len(hit) > 0
}

func drawEIO(d *draft) Step {
	how := disk.Operations[d.rng.IntN(len(disk.Operations))]
	return Step{How: how, Who: d.store(), For: d.between(time.Second, 5*time.Second)}
}

// doEIO makes the next write or sync of one kind fail. For "files", all of them fail.
func doEIO(c *Cluster, s Step) (func(), bool) {
	hit := c.whoStores(s)
	for _, st := range hit {
		st.disk.Fail(s.How, disk.ErrIO)
	}
	return func() {
		for _, st := range hit {
			st.disk.Fail(s.How, nil)
		}
	}, len(hit) > 0
}

func drawFull(d *draft) Step {
	return Step{Who: d.store(), For: d.between(time.Second, 20*time.Second)}
}

func doFull(c *Cluster, s Step) (func(), bool) {
	hit := c.whoStores(s)
	for _, st := range hit {
		st.disk.Fill(true)
	}
	return func() {
		for _, st := range hit {
			st.disk.Fill(false)
		}
	}, len(hit) > 0
}

// drawSpace draws disks that have only a part of their reserve left, or almost no space. Amount is the size
// of the reserve: a small one is quickly used up, or free again. Sometimes the step affects all stores.
func drawSpace(d *draft) Step {
	s := Step{
		How: "almost", Who: d.stores(1 + d.rng.IntN(d.cfg.Stores)), For: d.between(time.Second, 20*time.Second),
		Amount: pick[float64](d.rng, 4<<10, 16<<10, 64<<10, 256<<10),
	}
	if world.Chance(d.rng, 0.5) {
		s.How = "already"
	}
	return s
}

func doSpace(c *Cluster, s Step) (func(), bool) {
	usage := disk_usage.DiskUsage_AlmostFull
	if s.How == "already" {
		usage = disk_usage.DiskUsage_AlreadyFull
	}
	hit := c.whoStores(s)
	for _, st := range hit {
		st.limitDisk(usage, uint64(s.Amount))
	}
	return func() {
		for _, st := range hit {
			st.limitDisk(disk_usage.DiskUsage_Normal, 0)
		}
	}, len(hit) > 0
}

// drawFlip draws a flipped bit in the next completed snapshot file. Amount in [0,1) selects the bit. Only one
// file is affected at a time: the sender, or another store, has correct data.
func drawFlip(d *draft) Step {
	return Step{Who: d.store(), Amount: d.rng.Float64(), For: d.between(time.Second, 20*time.Second)}
}

func doFlip(c *Cluster, s Step) (func(), bool) {
	hit := c.whoStores(s)
	for _, st := range hit {
		st.disk.FlipNext(s.Amount)
	}
	return func() {
		for _, st := range hit {
			st.disk.FlipNext(-1)
		}
	}, len(hit) > 0
}

// drawFlipLog draws a power failure, after which a bit of the raft log is wrong for some time. Amount in
// [0,1) selects the bit.
func drawFlipLog(d *draft) Step {
	return Step{Who: d.store(), Amount: d.rng.Float64(), For: d.between(100*time.Millisecond, 5*time.Second)}
}

// doFlipLog starts the store with the damage. It must refuse, or have all that it has acknowledged.
func doFlipLog(c *Cluster, s Step) (func(), bool) {
	hit := c.whoStores(s)
	if len(hit) == 0 || !hit[0].p.Up() {
		return nil, false
	}
	st := hit[0]
	st.kill()
	st.disk.DamageLog(s.Amount)
	st.start()
	return st.disk.MendLog, true
}
