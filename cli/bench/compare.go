package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/config"
)

// Compare configures `shoal bench compare`, which puts the same load on several stores in turns. In each
// turn, and for each number of clients, every store gets a fresh cluster of three on this machine. There the
// operations of the workload alternate for some rounds, which shows whether a store becomes slower.
type Compare struct {
	Workload Workload
	// TxnMode is for the workloads Bank and ReadModifyWrite.
	TxnMode
	// Peers are the names of the stores, or name=command (peer_etcd.go). Ratios refer to the first one.
	Peers []string
	// Clients are the numbers of concurrent clients.
	Clients       []int
	Turns, Rounds int
	// Duration and Warmup are those of one operation in one round.
	Duration, Warmup time.Duration
	ValueSize, Keys  int
	// Regions is the number of regions that hold the keys in clusters of Shoal.
	Regions int
	Seed    uint64
	// Dir is a directory on the disk that the clusters use.
	Dir string
	// StoreConfig is a configuration file for the stores of Shoal.
	StoreConfig string
	// Baseline is the binary of another build of Shoal, which is measured too.
	Baseline string
	// Progress receives a line for each measurement; nil means no lines.
	Progress io.Writer
}

// The workloads of a comparison, besides Bank and ReadModifyWrite.
const (
	RawKeys Workload = "raw" // puts and linearizable gets of single keys
	TwoKeys Workload = "txn" // transactions that write two keys, and linearizable gets
)

// The operations of the workloads.
const (
	opPut = "put"
	opGet = "get"
	opTxn = "txn"
)

const (
	maxTurns           = 1000
	maxComparedClients = 10_000
	maxRegions         = 10_000
	// maxComparedValue leaves room for a key in etcd's largest request, which has 1.5 MiB.
	maxComparedValue = 1 << 20
)

func (o *Compare) validate() error {
	switch {
	case !o.raw() && o.Workload != TwoKeys && o.Workload != OldData && !o.countsAmounts():
		return errors.Errorf("--workload is %q; it must be raw, txn, old, ycsb, bank or rmw", string(o.Workload))
	case o.Workload == CoreYCSB && o.Regions != 1:
		return errors.New("--regions cannot be used with --workload ycsb")
	case !o.countsAmounts() && o.TxnMode != TxnMode{}:
		return errors.New("--pessimistic, --fair, --async-commit and --one-pc need --workload bank or rmw")
	case o.countsAmounts() && slices.ContainsFunc(o.Peers, func(p string) bool { return p != peerShoal && p != peerOwn }):
		return errors.Errorf("--workload %s needs --peers shoal, own or both; compare builds with --baseline",
			string(o.Workload))
	case o.raw() && slices.Contains(o.Peers, peerOwn):
		return errors.New("the peer own needs --workload txn, old, bank or rmw: package shoal has no raw keys")
	case o.Turns < 1 || o.Turns > maxTurns:
		return errors.Errorf("--turns is %d; it must be between 1 and %d", o.Turns, maxTurns)
	case o.Rounds < 1 || o.Rounds > maxTurns:
		return errors.Errorf("--rounds is %d; it must be between 1 and %d", o.Rounds, maxTurns)
	case o.Duration <= 0:
		return errors.Errorf("--duration is %v; it must be more than nothing", o.Duration)
	case o.Warmup < 0:
		return errors.Errorf("--warmup is %v; it must not be negative", o.Warmup)
	case o.ValueSize < minValue || o.ValueSize > maxComparedValue:
		return errors.Errorf("--value-size is %d; it must be between %d and %d", o.ValueSize, minValue, maxComparedValue)
	case o.Keys < 2 || o.Keys > maxKeys:
		return errors.Errorf("--keys is %d; it must be between 2 and %d", o.Keys, maxKeys)
	case o.Regions < 1 || o.Regions > min(maxRegions, o.Keys):
		return errors.Errorf("--regions is %d; it must be between 1 and %d", o.Regions, min(maxRegions, o.Keys))
	}
	for _, n := range o.Clients {
		if n < 1 || n > maxComparedClients {
			return errors.Errorf("--clients has %d; each number must be between 1 and %d", n, maxComparedClients)
		}
	}
	if o.countsAmounts() {
		if err := o.txn(Options{Clients: 1, Duration: o.Duration}).validate(); err != nil {
			return err
		}
	}
	return o.checkFiles()
}

// raw reports whether Shoal serves the workload with raw keys.
func (o *Compare) raw() bool { return o.Workload == RawKeys || o.Workload == CoreYCSB }

// countsAmounts reports whether the workload is one of `shoal bench txn`.
func (o *Compare) countsAmounts() bool { return o.Workload == Bank || o.Workload == ReadModifyWrite }

// txn returns the run of such a workload.
func (o *Compare) txn(load Options) *Txn {
	load.Prefix = "bench/"
	return &Txn{Options: load, Workload: o.Workload, ValueSize: o.ValueSize, Keys: o.Keys, TxnMode: o.TxnMode}
}

// checkFiles reports wrong names and a wrong configuration before anything is measured.
func (o *Compare) checkFiles() error {
	for flag, name := range map[string]string{"--dir": o.Dir, "--baseline": o.Baseline} {
		if _, err := os.Stat(name); err != nil && name != "" {
			return errors.Annotate(err, flag)
		}
	}
	if o.StoreConfig == "" {
		return nil
	}
	return errors.Annotate(config.Default().Load(o.StoreConfig), "--kv.config")
}

// numbers reads a list such as 1,16,64.
func numbers(flag, list string) ([]int, error) {
	var all []int
	for word := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(word))
		if err != nil {
			return nil, errors.Errorf("--%s is %q; it must be numbers separated by commas", flag, list)
		}
		all = append(all, n)
	}
	return all, nil
}

// operations returns what clients do in one round, in order.
func (o *Compare) operations() []string {
	switch {
	case o.countsAmounts():
		return []string{string(o.Workload)}
	case o.Workload == CoreYCSB:
		return []string{"a", "b", "c", "e"}
	case o.Workload == OldData:
		return []string{opAbsent, opScan}
	case o.Workload == TwoKeys:
		return []string{opTxn, opGet}
	}
	return []string{opPut, opGet}
}

// comparison is one run.
type comparison struct {
	Compare
	peers   []*peer
	dir     string
	screen  *screen // nil without progress
	began   time.Time
	samples []*sample
	limits  map[int]Limit // of gRPC calls, by the number of clients
}

// sample is one measurement.
type sample struct {
	peer, operation string
	turn, round     int
	// disk is the size of the cluster's files after the measurement.
	disk int64
	*Result
}

// RunCompare compares the stores. If ctx ends earlier, it returns what has been measured so far. No process
// and no file of the clusters is left behind.
func RunCompare(ctx context.Context, o Compare) (_ *Comparison, err error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	c := &comparison{Compare: o, began: time.Now(), limits: map[int]Limit{}}
	if c.peers, err = o.findPeers(); err != nil {
		return nil, err
	}
	if c.dir, err = os.MkdirTemp(o.Dir, "shoal-compare-"); err != nil {
		return nil, errors.Annotate(err, "--dir")
	}
	defer func() {
		if e := os.RemoveAll(c.dir); err == nil {
			err = errors.Annotate(e, "cannot remove the clusters' data")
		}
	}()
	if o.Progress != nil {
		c.screen = newScreen(o.Progress)
		defer c.screen.clear()
	}
	for _, clients := range c.Clients {
		if c.limits[clients], err = callLimit(ctx, clients, c.ValueSize, min(c.Duration, time.Second)); err != nil {
			return nil, err
		}
	}
	err = c.run(ctx)
	if ctx.Err() != nil {
		if len(c.samples) == 0 {
			return nil, errors.New("stopped before anything was measured")
		}
		err = nil
	}
	return c.result(), err
}

// run measures the stores in such an order that changes of the machine affect all of them equally: for each
// number of clients it measures one store after the other, and in every second turn in reverse order.
func (c *comparison) run(ctx context.Context) error {
	for turn := range c.Turns {
		order := slices.Clone(c.peers)
		if turn%2 == 1 {
			slices.Reverse(order)
		}
		for _, clients := range c.Clients {
			for _, p := range order {
				if err := c.turn(ctx, turn, p, clients); err != nil {
					return errors.Annotate(err, p.name)
				}
			}
		}
	}
	return nil
}

// turn measures one store with one number of clients, in a fresh cluster.
func (c *comparison) turn(ctx context.Context, turn int, p *peer, clients int) error {
	dir, err := os.MkdirTemp(c.dir, "cluster-")
	if err != nil {
		return errors.WithStack(err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // RunCompare tries again and reports
	cluster, err := p.start(ctx, dir)
	if err != nil {
		return err
	}
	defer cluster.close()
	if err := c.load(ctx, cluster); err != nil {
		return errors.Annotate(err, "cannot load the keys")
	}
	for round := range c.Rounds {
		for _, operation := range c.operations() {
			r, err := c.measure(ctx, cluster, operation, clients)
			if err != nil {
				return err
			}
			c.samples = append(c.samples, &sample{p.name, operation, turn, round, sizeOfFiles(dir), r})
			c.show(c.samples[len(c.samples)-1])
		}
	}
	return nil
}

// sizeOfFiles adds up the files in a directory. It skips those that a running server removes meanwhile.
func sizeOfFiles(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		return nil
	})
	return size
}

// load writes the keys that the workload expects.
func (c *comparison) load(ctx context.Context, cluster peerCluster) error {
	switch {
	case c.countsAmounts():
		return nil // each of its runs writes the keys first
	case c.Workload == CoreYCSB:
		return c.ycsb(cluster, "a", Options{Clients: batchClients}).load(ctx)
	case c.Workload != OldData:
		return writeFirst(ctx, cluster, c.Keys, c.ValueSize)
	}
	for range oldVersions {
		if err := writeFirst(ctx, cluster, c.Keys, c.ValueSize); err != nil {
			return err
		}
	}
	return writeFirst(ctx, cluster, c.Keys/2, 0)
}

// writeFirst writes the first count keys. With a valueSize of 0, it deletes them.
func writeFirst(ctx context.Context, cluster peerCluster, count, valueSize int) error {
	size := batches{items: count, bytes: max(1, valueSize), clients: batchClients}
	return inBatches(ctx, size, func(ctx context.Context, first, end int) error {
		var keys, values [][]byte
		for n := first; n < end; n++ {
			var value []byte
			if valueSize > 0 {
				value = make([]byte, valueSize)
				stamp(value, n, 0)
			}
			keys, values = append(keys, comparedKey(n)), append(values, value)
		}
		return cluster.write(ctx, keys, values)
	}, nil)
}

func comparedKey(n int) []byte { return fmt.Appendf(nil, "bench/%012d", n) }

// lateBy is how long a measurement waits for answers after its end.
const lateBy = 30 * time.Second

// measure runs one operation of one round.
func (c *comparison) measure(ctx context.Context, cluster peerCluster, operation string, clients int) (*Result, error) {
	limited, cancel := context.WithTimeout(ctx, c.Warmup+c.Duration+lateBy)
	defer cancel()
	o := Options{Clients: clients, Warmup: c.Warmup, Duration: c.Duration, Seed: c.Seed + uint64(len(c.samples))}
	var r *Result
	var err error
	switch own, isOwn := cluster.(*ownTxn); {
	case c.countsAmounts() && isOwn:
		r, err = runTxn(ctx, *c.txn(o), own.txn, own.db, cluster.servers())
	case c.countsAmounts():
		r, err = runTxn(ctx, *c.txn(o), cluster.(*shoalTxn).txn, nil, cluster.servers())
	case c.Workload == CoreYCSB:
		r = drive(ctx, o, c.ycsb(cluster, operation, o), cluster.servers())
	default:
		r = drive(ctx, o, &comparedLoad{c, cluster, operation, limited}, cluster.servers())
	}
	switch {
	case ctx.Err() != nil:
		return nil, errors.WithStack(ctx.Err())
	case err != nil:
		return nil, err
	case r.Total.Operations == 0:
		return nil, errors.Errorf("no %s succeeded in %v: %s", operation, c.Duration, r.FirstError)
	}
	return r, nil
}

// show prints a measurement, and an estimate of the remaining time.
func (c *comparison) show(s *sample) {
	if c.screen == nil {
		return
	}
	c.screen.line("turn %d/%d  %5d clients  %-10s %-4s %9.0f/s  p99 %8.2f ms  %5d MiB  %d errors", s.turn+1, c.Turns,
		s.Clients, s.peer, s.operation, s.Total.PerSecond, float64(s.Total.P99)/1000, s.Cost.Memory>>20, s.Total.Errors)
	all := c.Turns * len(c.Clients) * len(c.peers) * c.Rounds * len(c.operations())
	took, done := time.Since(c.began), len(c.samples)
	c.screen.bar("comparing", float64(done)/float64(all), took*time.Duration(all-done)/time.Duration(done))
}

// comparedLoad is the workload of one measurement.
type comparedLoad struct {
	*comparison
	peerCluster
	operation string
	ctx       context.Context // ends operations that hang
}

func (l *comparedLoad) kinds() []string { return []string{l.operation} }

func (l *comparedLoad) client(int) actor {
	c := &comparedClient{comparedLoad: l, draws: newDraws(l.Seed)}
	keys := 1
	if l.operation == opTxn {
		keys = 2
	}
	for range keys {
		c.values = append(c.values, make([]byte, l.ValueSize))
	}
	c.numbers, c.keys = make([]int, keys), make([][]byte, keys)
	return c
}

type comparedClient struct {
	*comparedLoad
	draws        *draws
	numbers      []int
	keys, values [][]byte
}

// draw chooses different keys, all equally likely.
func (c *comparedClient) draw(n uint64) int {
	r := c.draws.of(n)
	c.numbers[0] = r.IntN(c.Keys)
	if len(c.numbers) > 1 {
		c.numbers[1] = (c.numbers[0] + 1 + r.IntN(c.Keys-1)) % c.Keys
	}
	for i, number := range c.numbers {
		c.keys[i] = comparedKey(number)
	}
	return 0
}

func (c *comparedClient) do(context.Context) error {
	if c.Workload == OldData {
		return c.readOld()
	}
	if c.operation != opGet {
		for i, number := range c.numbers {
			stamp(c.values[i], number, 0)
		}
		return c.write(c.ctx, c.keys, c.values)
	}
	value, err := c.read(c.ctx, c.keys[0])
	switch {
	case err != nil:
		return err
	case len(value) == 0:
		return errMissing
	case len(value) != c.ValueSize || binary.BigEndian.Uint64(value) != uint64(c.numbers[0]):
		return errWrong
	}
	return nil
}
