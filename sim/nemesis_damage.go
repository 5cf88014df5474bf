package sim

import (
	"time"

	"github.com/pingcap/kvproto/pkg/disk_usage"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/world"
)

// A peer's data is marked as damaged although it is correct. Until a snapshot has replaced the data, the peer
// must serve no requests. It must not lose anything that it has acknowledged, and must recover soon. Only one
// peer of a region is marked at a time, because two peers with the same damaged range could not be repaired.
// Often the disk of its store is full as well, and accepts no snapshot for a while.

func damageNemeses() []nemesis {
	return []nemesis{{name: "damage", every: 6 * time.Second, draw: drawDamage, do: doDamage, aimed: true}}
}

func drawDamage(d *draft) Step {
	s := drawMember(d)
	if world.Chance(d.rng, 0.3) {
		s.How, s.For = "full", d.between(time.Second, 10*time.Second)
	}
	return s
}

func doDamage(c *Cluster, s Step) (func(), bool) {
	v, _ := c.leadership([]byte(s.Key))
	if v == nil || len(v.Region.Peers) < 3 || region.IsJoint(v.Region) {
		return nil, false
	}
	for _, p := range v.Region.Peers {
		if at := c.storeWith(p.StoreId); at == nil || !at.runs() || at.st.View(v.Region.Id) == nil ||
			at.st.View(v.Region.Id).Damaged {
			return nil, false
		}
	}
	who := c.pick(v, s)
	at := c.storeWith(who.StoreId)
	marked := at.st.MarkDamaged(v.Region.Id, who.Id, "so says the nemesis")
	if s.How != "full" {
		return nil, marked
	}
	at.limitDisk(disk_usage.DiskUsage_AlreadyFull, smallReserve)
	return func() { at.limitDisk(disk_usage.DiskUsage_Normal, 0) }, true
}
