package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gogo/protobuf/proto"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/sim/world"
)

// client performs one operation after the other. It has the region cache, retries and time limits of a real
// client (client_route.go), and records its requests and their results in the history.
type client struct {
	c     *Cluster
	id    int
	p     *world.Process
	rng   *rand.Rand
	cache regionCache
	// keys are the keys that the client uses. It is nil for the processes that end all clients' transactions.
	keys *keySpace
	// singleCalls is set if the client makes a gRPC call for each request, like TiKV's clients for Rust, Python
	// and Java. It cannot end an asynchronous commit of another client.
	singleCalls bool
	// ownClient is nil until the client uses Shoal's own client (own_client.go).
	ownClient *keyclient.Client
	// known is the last value that the client saw of each key. A swap expects it.
	known map[string]string
	// n counts operations, and values the written values. No value is written twice.
	n, values int
	// timeout is the time limit for an operation.
	timeout time.Duration
	// resting is set when the client must not begin another operation, and busy while one is in progress.
	resting, busy bool
	// stamp is the newest timestamp that the client has received, and stampAt the time of its arrival.
	stamp   uint64
	stampAt world.Time
}

const (
	firstClient   = 201
	clientTimeout = 20 * time.Second
)

func newClient(c *Cluster, i int) *client {
	name := clientName(i)
	return &client{
		c: c, id: i + 1, p: c.w.NewProcess(firstClient+i, name), rng: c.w.Rand(name),
		known: make(map[string]string), timeout: clientTimeout, keys: c.spaces[i%len(c.spaces)],
		singleCalls: i%3 == 1,
	}
}

func clientName(i int) string { return fmt.Sprintf("client-%d", i+1) }

func (cl *client) start() {
	cl.p.Start()
	if cl.keys.open {
		cl.think()
		return
	}
	cl.busy = true
	cl.spawn(1<<62, func(t *thread) {
		t.createKeyspace()
		cl.busy = false
		cl.think()
	})
}

func (cl *client) think() {
	mean := cl.c.cfg.Think
	if cl.keys.txn {
		mean *= requestsOfTxn
	}
	cl.p.After(world.Between(cl.rng, mean/7, 2*mean-mean/7), cl.operate)
}

// operate performs an operation, and then the next one.
func (cl *client) operate() {
	if cl.resting {
		return
	}
	if cl.keys.txn {
		cl.transact()
		return
	}
	cl.do(cl.draw(), func(bool) { cl.think() })
}

// do performs a task. Then it calls done, with true if every request of the task was answered.
func (cl *client) do(t *task, done func(ok bool)) {
	cl.n++
	cl.busy = true
	cl.c.result.Counts.Operations++
	e := &errand{cl: cl, task: t, deadline: cl.c.w.Now() + world.Time(cl.timeout)}
	e.done = func(ok bool) {
		if ok {
			cl.c.result.Counts.Answered++
		} else {
			cl.c.result.Counts.Undecided++
		}
		cl.busy = false
		if tr := cl.c.w.Trace; tr.Telling() {
			tr.Tell(world.Answer, cl.p, nil, fmt.Sprintf("%s: answered %t", t.name, ok))
		}
		done(ok)
	}
	e.step()
}

// value returns a value that was never written.
func (cl *client) value() string {
	cl.values++
	return fmt.Sprintf("c%d.%d%s", cl.id, cl.values, strings.Repeat(".", cl.c.cfg.padding()))
}

// lifetime returns the TTL of a new value in seconds, or 0 if it never expires. No TTL ends during a run.
func (cl *client) lifetime() uint64 {
	const years = 10 * 365 * 24 * 3600
	if !cl.c.cfg.TTL && !cl.c.cfg.Keyspaces {
		return 0
	}
	return uint64(cl.values%2) * years
}

// note adds a request to the trace.
func (cl *client) note(request proto.Message) {
	b, err := proto.Marshal(request)
	cl.c.must(err)
	tr := cl.c.w.Trace
	tr.Add(world.Operation, cl.p, b)
	if tr.Telling() {
		tr.Tell(world.Operation, cl.p, nil, fmt.Sprintf("%T %v", request, request))
	}
}
