package sim

import (
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore"
)

// A disk or a worker hangs permanently: no call fails or returns, while the store continues to tick and to
// send heartbeats. The other replicas of its regions must not wait for it. A restart does not end the hang;
// healing does.

func hangNemeses() []nemesis {
	return []nemesis{{name: "hang", every: 25 * time.Second, draw: drawHang, do: doHang}}
}

// hangs are the stalled workers for each kind of hang.
var hangs = map[string][]raftstore.WorkerKind{
	"log":   {raftstore.LogWriter},
	"apply": {raftstore.ApplyWorker},
	"disk": {
		raftstore.LogWriter, raftstore.ApplyWorker, raftstore.QuickJobs, raftstore.SnapshotJobs,
		raftstore.ScanTasks, raftstore.HashTasks,
	},
}

func drawHang(d *draft) Step {
	return Step{How: pick(d.rng, "log", "apply", "disk"), Who: d.store(), For: d.between(5*time.Second, time.Minute)}
}

func doHang(c *Cluster, s Step) (func(), bool) {
	hit := c.whoStores(s)
	hold := func(hold bool) {
		for _, st := range hit {
			for _, kind := range hangs[s.How] {
				st.stalled[kind] = hold
			}
			st.pump()
		}
	}
	hold(true)
	return func() { hold(false) }, len(hit) > 0
}
