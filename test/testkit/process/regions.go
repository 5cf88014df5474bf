package process

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// Region is a region in the schedulers' answer. Its keys are hexadecimal.
type Region struct {
	ID    uint64 `json:"id"`
	Start string `json:"start_key"`
	End   string `json:"end_key"`
	Epoch struct {
		ConfVer uint64 `json:"conf_ver"`
		Version uint64 `json:"version"`
	} `json:"epoch"`
	MiB     uint64 `json:"approximate_size"`
	Peers   []Peer `json:"peers"`
	Leader  Peer   `json:"leader"`
	Down    []any  `json:"down_peers"`
	Pending []any  `json:"pending_peers"`
}

// Peer is a replica of a Region.
type Peer struct {
	ID      uint64 `json:"id"`
	Store   uint64 `json:"store_id"`
	Learner bool   `json:"is_learner"`
	Role    string `json:"role_name"`
}

// Regions returns all regions, or none while no scheduler answers.
func (c *Cluster) Regions() []Region {
	var list struct {
		Regions []Region `json:"regions"`
	}
	c.Ask("/pd/api/v1/regions", &list)
	return list.Regions
}

// RegionStatus is a store's report on its replica of a region.
type RegionStatus struct {
	IsLeader bool   `json:"is_leader"`
	Term     uint64 `json:"term"`
	Log      struct {
		Applied   uint64 `json:"applied"`
		Truncated uint64 `json:"truncated"`
	} `json:"log"`
}

// RegionOn returns false if the store does not answer, or has no replica of the region.
func (c *Cluster) RegionOn(store int, region uint64) (s RegionStatus, ok bool) {
	ok = c.Get(fmt.Sprintf("http://%s/region/%d", c.Status[store], region), &s)
	return s, ok
}

// WaitSettled waits until the cluster has settled (see package settle), with as many replicas of each region
// as there are stores, up to three. It first waits until each running store serves, because the scheduler
// does not notice a quick restart.
func (c *Cluster) WaitSettled() {
	c.t.Helper()
	for i, store := range c.Stores {
		require.Eventually(c.t, func() bool { return !store.Running() || c.serves(store) },
			2*time.Minute, 50*time.Millisecond, "%s serves", c.StoreDir(i))
	}
	settle.Scheduler(c.Ask).Wait(c.t, min(3, len(c.Stores)))
}

// serves reports whether a store has finished its start. Its status port answers only then, though perhaps
// with a refusal of the test's certificate.
func (c *Cluster) serves(store *Process) bool {
	status := store.Args[slices.Index(store.Args, "--status-addr")+1] // a test may have moved the store
	_, code := c.Request(http.MethodGet, "http://"+status+"/ready", "")
	return code != 0
}

// WaitWhole waits only until each region has a leader and enough healthy replicas. It is for a cluster that
// may never settle: one whose load keeps the balancers busy, or whose rules ask for other replicas.
func (c *Cluster) WaitWhole() {
	c.t.Helper()
	require.Eventually(c.t, c.whole, 2*time.Minute, 50*time.Millisecond, "every region has its replicas")
}

func (c *Cluster) whole() bool {
	regions := c.Regions()
	for _, r := range regions {
		if len(r.Peers) < min(3, len(c.Stores)) || r.Leader.Store == 0 || len(r.Down)+len(r.Pending) > 0 {
			return false
		}
	}
	return len(regions) > 0
}

// Split splits the first region at keys. An unused cluster then holds transactions, unless a further word is
// --txn=false.
func (c *Cluster) Split(keys ...string) {
	c.t.Helper()
	regions := c.Regions()
	require.NotEmpty(c.t, regions)
	c.Run(append([]string{"ctl", "region", "split", strconv.FormatUint(regions[0].ID, 10)}, keys...)...)
}

// Leading returns a store that leads a region, or other if none reports that.
func (c *Cluster) Leading(other int) int {
	for _, r := range c.Regions() {
		for i := range c.Stores {
			if s, ok := c.RegionOn(i, r.ID); ok && s.IsLeader {
				return i
			}
		}
	}
	return other
}

// Lead makes a store lead every region.
func (c *Cluster) Lead(store int) {
	c.t.Helper()
	var list struct {
		Stores []struct {
			Store struct {
				ID      uint64 `json:"id"`
				Address string `json:"address"`
			} `json:"store"`
		} `json:"stores"`
	}
	require.True(c.t, c.Ask("/pd/api/v1/stores", &list))
	for _, s := range list.Stores {
		for _, r := range c.Regions() {
			if s.Store.Address == c.Addrs[store] {
				c.Run("ctl", "region", "transfer-leader", strconv.FormatUint(r.ID, 10), strconv.FormatUint(s.Store.ID, 10))
			}
		}
	}
}

// CaughtUp reports whether a store has applied, in all regions, what the others have applied.
func (c *Cluster) CaughtUp(store int) bool {
	if !c.whole() {
		return false
	}
	for _, r := range c.Regions() {
		var applied, goal uint64
		for i := range c.Stores {
			switch status, ok := c.RegionOn(i, r.ID); {
			case i != store: // this status may be slightly older or newer, so a small difference is allowed
				goal = max(goal, status.Log.Applied)
			case !ok:
				return false
			default:
				applied = status.Log.Applied
			}
		}
		if applied+catchingUp < goal {
			return false
		}
	}
	return true
}

// catchingUp is how many entries a store may be behind under load.
const catchingUp = 1000

// WaitApplied waits until a store has applied what any other one has applied in a region at the call.
func (c *Cluster) WaitApplied(store int, region uint64) {
	c.t.Helper()
	var goal uint64
	for other := range c.Stores {
		if s, ok := c.RegionOn(other, region); ok && other != store {
			goal = max(goal, s.Log.Applied)
		}
	}
	require.Eventually(c.t, func() bool {
		s, ok := c.RegionOn(store, region)
		return ok && s.Log.Applied >= goal
	}, 2*time.Minute, 50*time.Millisecond, "store %d applies region %d up to index %d", store+1, region, goal)
}
