package bench

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/pingcap/errors"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
)

// Workload names the operations of a raw run.
type Workload string

// The workloads: only writes, only reads, or each with a probability of one half. With Scan, each client
// reads all keys in their order, again and again. An operation is one page.
const (
	Write Workload = "write"
	Read  Workload = "read"
	Mixed Workload = "mixed"
	Scan  Workload = "scan"
)

// scanPage is the number of keys on a page.
const scanPage = 1000

// Raw is a run of raw puts and gets; all keys are equally likely.
type Raw struct {
	Options
	Workload  Workload
	ValueSize int
	Keys      int
	// Loaded means that an earlier run with the same keys has written them.
	Loaded bool
	// Check gives each key to one client, which compares every value that it reads with its last write. At the
	// end the run reads all keys back.
	Check bool
}

// minValue is the size of a key's number, and of a version or an amount.
const minValue = 16

func (o *Raw) validate() error {
	if !slices.Contains([]Workload{Write, Read, Mixed, Scan}, o.Workload) {
		return errors.Errorf("--workload is %q; it must be write, read, mixed or scan", string(o.Workload))
	}
	if o.Workload == Scan && o.Check {
		return errors.New("--check compares single keys: leave it out with --workload scan")
	}
	if err := checkValueSize(o.ValueSize); err != nil {
		return err
	}
	if err := o.Options.validate(); err != nil {
		return err
	}
	if o.Keys < o.Clients || o.Keys > maxKeys {
		return errors.Errorf("--keys is %d; it must be between the number of clients (%d) and %d", o.Keys, o.Clients, maxKeys)
	}
	return nil
}

func checkValueSize(n int) error {
	if n < minValue || n > maxValue {
		return errors.Errorf("--value-size is %d; it must be between %d and %d", n, minValue, maxValue)
	}
	return nil
}

// RunRaw does one run. If ctx ends earlier, the run stops early and returns the measurements so far.
func RunRaw(ctx context.Context, o Raw) (*Result, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	return connected(ctx, o.Options, openPlain, func(client *rawkv.Client, servers *servers) (*Result, error) {
		return runRaw(ctx, o, client, servers)
	})
}

// openPlain opens a client whose writes use no latches. That is the default of TiKV's clients, so it is what
// a benchmark measures. No client swaps the keys of a benchmark.
func openPlain(ctx context.Context, keyspace, pd string, files rpc.Files, verbose bool) (*rawkv.Client, error) {
	client, err := rawclient.OpenIn(ctx, keyspace, pd, files, verbose)
	if err != nil {
		return nil, err
	}
	return client.SetAtomicForCAS(false), nil
}

func runRaw(ctx context.Context, o Raw, client kvClient, servers *servers) (*Result, error) {
	b := &rawBench{Raw: o, store: client, ledger: newLedger(&o)}
	if o.Workload != Write && !o.Loaded {
		if err := b.load(ctx); err != nil {
			return nil, errors.Annotate(err, "cannot load the keys that are to be read")
		}
	}
	r := drive(ctx, o.Options, b, servers)
	r.Workload, r.Keys, r.ValueSize = "raw "+string(o.Workload), o.Keys, o.ValueSize
	if o.Check {
		// The check is the purpose of the run, so the end of ctx does not cancel it.
		r.Check = b.verify(context.WithoutCancel(ctx))
		r.Check.add(b.clients)
	}
	return r, nil
}

// rawBench is one raw run.
type rawBench struct {
	Raw
	store   kvClient
	ledger  *ledger
	clients []*rawClient
}

const (
	rawRead = iota
	rawWrite
)

func (b *rawBench) kinds() []string { return []string{"read", "write"} }

func (b *rawBench) client(id int) actor {
	c := &rawClient{rawBench: b, id: id, draws: newDraws(b.Seed), value: make([]byte, b.ValueSize)}
	b.clients = append(b.clients, c)
	return c
}

// rawClient is one client with the violations that it found.
type rawClient struct {
	*rawBench
	id         int
	draws      *draws
	kind, key  int
	next       []byte // where the next page begins
	value      []byte
	violations int
	wrong      []string // the first ones
}

func (c *rawClient) draw(n uint64) int {
	r := c.draws.of(n)
	c.kind = rawRead
	if c.Workload == Write || (c.Workload == Mixed && r.Uint64()&1 == 0) {
		c.kind = rawWrite
	}
	c.key = c.pick(r)
	return c.kind
}

// pick chooses a key; with Check, one that this client owns.
func (c *rawClient) pick(r *rand.Rand) int {
	if !c.Check {
		return r.IntN(c.Keys)
	}
	own := (c.Keys - c.id + c.Clients - 1) / c.Clients
	return r.IntN(own)*c.Clients + c.id
}

// scan reads the client's next page. The clients begin at different keys.
func (c *rawClient) scan(ctx context.Context) error {
	if c.next == nil {
		c.next = c.ledger.key(c.id * c.Keys / c.Clients)
	}
	keys, _, err := c.store.Scan(ctx, c.next, c.ledger.key(c.Keys), scanPage)
	if err != nil {
		return err
	}
	if c.next = c.ledger.key(0); len(keys) == scanPage {
		c.next = append(keys[len(keys)-1], 0)
	}
	return nil
}

func (c *rawClient) do(ctx context.Context) error {
	if c.Workload == Scan {
		return c.scan(ctx)
	}
	if c.kind == rawWrite {
		version := c.ledger.begin(c.key)
		stamp(c.value, c.key, version)
		if err := c.store.Put(ctx, c.ledger.key(c.key), c.value); err != nil {
			return err
		}
		c.ledger.acknowledge(c.key, version)
		return nil
	}
	value, err := c.store.Get(ctx, c.ledger.key(c.key))
	if err != nil {
		return err
	}
	if !c.Check {
		return nil
	}
	if problem := c.ledger.judge(c.key, value); problem != "" {
		c.violations++
		if len(c.wrong) < listed {
			c.wrong = append(c.wrong, "read: "+problem)
		}
	}
	return nil
}

// load writes every key once.
func (b *rawBench) load(ctx context.Context) error {
	return inBatches(ctx, b.batches(), func(ctx context.Context, first, end int) error {
		var keys, values [][]byte
		for key := first; key < end; key++ {
			value := make([]byte, b.ValueSize)
			stamp(value, key, b.ledger.begin(key))
			keys, values = append(keys, b.ledger.key(key)), append(values, value)
		}
		if err := b.store.BatchPut(ctx, keys, values); err != nil {
			return err
		}
		for key := first; key < end; key++ {
			b.ledger.acknowledge(key, 1)
		}
		return ctx.Err()
	}, b.Progress)
}

func (b *rawBench) batches() batches {
	return batches{items: b.Keys, bytes: b.ValueSize, clients: b.Clients}
}
