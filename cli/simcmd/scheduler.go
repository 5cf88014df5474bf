package simcmd

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/wire"
)

// schedsimFlags are the flags of `shoal sim scheduler`.
type schedsimFlags struct {
	stores, regions int
	limit           float64
	limitIsSet      bool
	svg             string
	longest         time.Duration
}

func schedulerCommand() *cobra.Command {
	f := &schedsimFlags{}
	cmd := &cobra.Command{
		Use:   "scheduler",
		Short: "Measure the scheduler with a large simulated cluster",
		Long: `Runs the real scheduler against stores and regions that are only data: no processes, no disks, a snapshot is a delay in virtual time.

It measures, in real time on this machine, how many region heartbeats a core processes per second, what a region costs in memory,
and how many lookups go on beside heartbeats; and, in virtual time, how long and how many moves it takes until all is even after
a store joins, and whole after one is lost, against the least number of moves that could do. Then a hot spot appears and shifts.

The store joins with --store-limit. The rest has the scheduler's default limits, unless you set that flag. A million regions take
2.5 GiB of memory and can take half an hour; the progress goes to standard error.`,
		Example: `  shoal sim scheduler                              # 100 stores, 1,000,000 regions
  shoal sim scheduler --stores 10 --regions 10000 --svg balance.svg`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.limitIsSet = cmd.Flags().Changed("store-limit")
			return f.run(cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	p := cmd.Flags()
	p.IntVar(&f.stores, "stores", 100, "number of stores")
	p.IntVar(&f.regions, "regions", 1_000_000, "number of regions, with three replicas each")
	p.Float64Var(&f.limit, "store-limit", 2000, "peers that may come to or go from a store in a minute")
	p.StringVar(&f.svg, "svg", "", "draw the stores' regions over virtual time to a `file`")
	p.DurationVar(&f.longest, "longest", 2*time.Hour, "virtual time after which to give up waiting for balance or repair")
	return cmd
}

func (f *schedsimFlags) run(out, progress io.Writer) error {
	if f.stores < 4 || f.regions < 1 {
		return errors.Errorf("%d stores and %d regions: there must be at least 4 and 1", f.stores, f.regions)
	}
	t := table.NewWriter()
	t.SetStyle(table.StyleLight)
	t.AppendHeader(table.Row{"what", "result"})
	t.AppendRow(table.Row{"stores, regions", fmt.Sprintf("%d, %d", f.stores, f.regions)})
	began := time.Now()
	say := func(what string) { fmt.Fprintf(progress, "%6s  %s\n", time.Since(began).Round(time.Second), what) }
	say("measuring heartbeats and lookups")
	f.measure(t)
	chart := f.live(t, say)
	fmt.Fprintln(out, t.Render())
	if f.svg == "" {
		return nil
	}
	return errors.Trace(os.WriteFile(f.svg, []byte(chart.svg()), 0o644)) //nolint:gosec // all users may read the picture
}

// measure sends encoded heartbeats to a scheduler, as they would arrive from the network.
func (f *schedsimFlags) measure(t table.Writer) {
	c := schedsim.New(schedsim.Config{Forget: true}, f.stores)
	beats := make([][]byte, f.regions)
	for i := range beats {
		beats[i] = f.heartbeat(i)
	}
	before := heap()
	began := time.Now()
	feed := func(i int) {
		req := new(pdpb.RegionHeartbeatRequest)
		if err := req.Unmarshal(beats[i]); err != nil {
			panic(err)
		}
		_ = c.Report(wire.Region(req))
	}
	for i := range beats {
		feed(i)
	}
	fresh := time.Since(began)
	c.Settle()
	perRegion := float64(heap()-before) / float64(f.regions)
	began = time.Now()
	for i := range beats {
		feed(i)
	}
	known := time.Since(began)
	t.AppendRow(table.Row{
		"heartbeats a second and core, new regions",
		fmt.Sprintf("%.0f", float64(f.regions)/fresh.Seconds()),
	})
	t.AppendRow(table.Row{
		"heartbeats a second and core, known regions",
		fmt.Sprintf("%.0f", float64(f.regions)/known.Seconds()),
	})
	t.AppendRow(table.Row{"memory a region", fmt.Sprintf("%.0f bytes", perRegion)})

	var routes sync.RWMutex
	c.Term.Cluster.ShareRoutes(&routes)
	var all sync.WaitGroup
	stop := make(chan struct{})
	beating, looked := 0, 0
	all.Go(func() {
		for i := 0; ; i = (i + 1) % f.regions {
			select {
			case <-stop:
				return
			default:
			}
			feed(i)
			beating++
		}
	})
	began = time.Now()
	for at := 0; time.Since(began) < 2*time.Second; at = (at + 7919) % f.regions {
		routes.RLock()
		r := c.Term.Cluster.RegionOf(paperKey(at))
		routes.RUnlock()
		if r != nil {
			looked++
		}
	}
	close(stop)
	all.Wait()
	t.AppendRow(table.Row{
		"lookups a second beside heartbeats",
		fmt.Sprintf("%.0f, beside %.0f heartbeats", float64(looked)/2, float64(beating)/2),
	})
	runtime.KeepAlive(beats)
}

func heap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func paperKey(i int) []byte { return fmt.Appendf(nil, "%08d", i) }

// placed returns the stores of the i-th region, the leader's first.
func (f *schedsimFlags) placed(i int) []uint64 {
	n := f.stores
	second := i / n % (n - 1)
	third := (second + 1 + i/n%(n-2)) % (n - 1) // a fixed distance would make neighbours share too much data
	return []uint64{uint64(i%n) + 1, uint64((i+1+second)%n) + 1, uint64((i+1+third)%n) + 1}
}

func (f *schedsimFlags) heartbeat(i int) []byte {
	m := &metapb.Region{Id: uint64(10 * (i + 1)), RegionEpoch: &metapb.RegionEpoch{Version: 1 << 20, ConfVer: 5}}
	if i > 0 {
		m.StartKey = paperKey(i)
	}
	if i < f.regions-1 {
		m.EndKey = paperKey(i + 1)
	}
	for j, s := range f.placed(i) {
		m.Peers = append(m.Peers, &metapb.Peer{Id: m.Id + uint64(j) + 1, StoreId: s})
	}
	req := &pdpb.RegionHeartbeatRequest{
		Region: m, Leader: m.Peers[0], Term: 6, ApproximateSize: 96 << 20, ApproximateKeys: 900_000, BytesWritten: 6000,
		KeysWritten: 60,
		Interval:    &pdpb.TimeInterval{StartTimestamp: 1, EndTimestamp: 61},
	}
	b, err := req.Marshal()
	if err != nil {
		panic(err)
	}
	return b
}

// live adds a store to a balanced cluster, removes one by failure, and then adds load.
func (f *schedsimFlags) live(t table.Writer, say func(string)) *chart {
	say("all regions report to a scheduler that has just begun to lead")

	cfg := schedule.DefaultConfig()
	cfg.StoreLimitAddPeer, cfg.StoreLimitRemovePeer = f.limit, f.limit
	c := schedsim.New(schedsim.Config{Schedule: cfg, Forget: true, Bandwidth: 1 << 30, Cores: storeCores}, f.stores)
	c.Split(f.regions, 96<<20, f.placed)
	began, now := c.Now(), time.Now()
	ch := newChart(f.stores + 1)
	until := func(done func() bool) (time.Duration, bool) {
		from, looks := c.Now(), 0
		ok := c.Run(f.longest, func() bool {
			if looks++; looks%50 != 0 {
				return false
			}
			ch.add(c.Now().Sub(began), func(store uint64) int { return c.Term.Cluster.Tally(store).Regions })
			return done()
		})
		return c.Now().Sub(from), ok
	}
	until(func() bool { return c.Now().Sub(began) > time.Minute })
	newcomer := uint64(f.stores + 1)
	say("a store joins")
	c.Join(newcomer, nil)
	adds := c.Orders["add"]
	each := 3 * f.regions / (f.stores + 1)
	took, ok := until(func() bool { return float64(c.Term.Cluster.Tally(newcomer).Regions) >= 0.95*float64(each) })
	t.AppendRow(table.Row{"a store joins: within 5 % of even", spent(took, ok)})
	t.AppendRow(table.Row{
		"  moves, and the least that would do",
		fmt.Sprintf("%d, %d", c.Orders["add"]-adds, each*95/100),
	})

	if !f.limitIsSet {
		_ = c.Term.Schedule.Configure(schedule.DefaultConfig(), nil, nil) // the defaults are valid
		c.SetBandwidth(100 << 20)                                         // the default of server.snap-io-max-bytes-per-sec
	}
	lost := uint64(1)
	held := c.Term.Cluster.Tally(lost).Regions
	adds = c.Orders["add"]
	c.Kill(lost)
	say("a store is lost")
	took, ok = until(func() bool { return c.Term.Cluster.Tally(lost).Regions == 0 })
	t.AppendRow(table.Row{"a store is lost (30 min until it counts as lost): all replicas again", spent(took, ok)})
	t.AppendRow(table.Row{"  moves, and the least that would do", fmt.Sprintf("%d, %d", c.Orders["add"]-adds, held)})
	say("a hot spot appears and shifts")
	f.shiftHotSpot(c, t)
	t.AppendRow(table.Row{
		"virtual and real time, heartbeats",
		fmt.Sprintf("%s, %s, %d", c.Now().Sub(began).Round(time.Second), time.Since(now).Round(time.Second), c.Heartbeats),
	})
	return ch
}

// shiftHotSpot loads a few neighbouring regions with more than their leaders can serve, and then others. It
// watches each for longer than the scheduler forbids a region to return.
func (f *schedsimFlags) shiftHotSpot(c *schedsim.Cluster, t table.Writer) {
	const watched, keys = 15 * time.Minute, 32
	for shift, what := range []string{"a hot spot appears", "the hot spot shifts"} {
		var demand []schedsim.Demand
		for i := range keys * max(1, f.stores/10) {
			key := fmt.Appendf(paperKey(shift*f.regions/2+i/keys), "/%02d", i%keys)
			demand = append(demand, schedsim.Demand{Key: key, Gets: 50_000, Puts: 5000})
		}
		c.SetDemand(demand)
		before := busiestStore(c)
		s := c.Watch(watched)
		t.AppendRow(table.Row{what + ": last change within " + watched.String(), s.Last.Round(time.Second)})
		t.AppendRow(table.Row{"  splits and moves, and moves back", fmt.Sprintf("%d, %d", s.Changes, s.Returns)})
		t.AppendRow(table.Row{
			fmt.Sprintf("  cores that the busiest store needs of its %d, before and after", storeCores),
			fmt.Sprintf("%.1f, %.1f", before, busiestStore(c)),
		})
	}
}

// storeCores is the number of cores of each simulated store.
const storeCores = 8

func busiestStore(c *schedsim.Cluster) (cores float64) {
	for _, s := range c.Term.Cluster.Stores() {
		cores = max(cores, c.CoresNeeded(s.ID()))
	}
	return cores
}

func spent(d time.Duration, ok bool) string {
	if !ok {
		return "not within " + d.Round(time.Second).String()
	}
	return d.Round(time.Second).String()
}
