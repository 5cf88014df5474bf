package tester

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/sim/history"
)

// rawNeighbour writes and reads raw keys through the gateway, with the names of the programs' keys. Its
// history must be linearizable. So a put that the gateway repeats after another thread's put is a failure,
// and so is a value of a transaction.
type rawNeighbour struct {
	*run
	driver *httpDriver
	// mu protects the history and its operations.
	mu  sync.Mutex
	ops *history.History
}

const (
	rawThreads = 3
	// rawSearchSteps limits the search for an order of one key's operations.
	rawSearchSteps = 1 << 20
)

// startRawNeighbour uses the raw keys of the programs' own keyspace. It also sends a raw put outside of all
// keyspaces, which the cluster must refuse.
func (r *run) startRawNeighbour(all []Key) error {
	d, err := openHTTP(r.access)
	if err != nil {
		return err
	}
	d.base = r.access.HTTP + "/v1/keyspaces/" + either(r.plan.isLimited(), "before", tenant) + "/raw"
	outside, err := rawclient.Raw(r.ctx, r.admin, "")
	if err != nil {
		return err
	}
	began := time.Now()
	r.raw = &rawNeighbour{run: r, driver: d, ops: history.New(func() time.Duration { return time.Since(began) })}
	r.helpers.Go(func() {
		defer d.close()
		defer outside.Close()
		var threads sync.WaitGroup
		defer threads.Wait()
		for thread := range rawThreads {
			threads.Go(func() { r.raw.work(thread, all) })
		}
		if outside.Put(r.ctx, []byte(all[0]), []byte("raw")) == nil {
			r.fail(failure("result", "a cluster with keyspaces has accepted a raw put outside of them"))
		}
	})
	return nil
}

func (n *rawNeighbour) work(thread int, all []Key) {
	for i := 0; n.ctx.Err() == nil && !n.feed.isComplete(); i++ {
		key := all[either(i%2 == 0, 0, i/2%len(all))] // the threads meet at the first key
		n.put(thread, key, fill(fmt.Sprint("raw-", thread, "-", i), 16<<(i%4*4)))
		n.get(thread, key)
		wait.Sleep(n.ctx, rand.N(200*time.Millisecond))
	}
}

func (n *rawNeighbour) record(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func rawCell(key Key, value []byte) history.Cell {
	return history.Cell{Key: key.String(), Value: string(valueOf(value))}
}

func (n *rawNeighbour) put(thread int, key Key, value []byte) {
	var op *history.Op
	n.record(func() { op = n.ops.Write(thread, rawCell(key, value)) })
	_, err := n.driver.set(n.ctx, &Call{}, write{Write: Write{Key: key}, data: value})
	n.checkError("put", key, err)
	if err == nil {
		n.record(op.Wrote)
	} else if codeOf(err) != "undetermined" {
		n.record(op.Reject)
	}
}

func (n *rawNeighbour) get(thread int, key Key) {
	var op *history.Op
	n.record(func() { op = n.ops.Read(thread) })
	value, err := n.driver.get(n.ctx, key)
	n.checkError("get", key, err)
	if err == nil {
		n.record(func() { op.Saw([]history.Cell{rawCell(key, value)}) })
	} else {
		n.record(op.Reject)
	}
}

// checkError requires a cause for an error. A change of the region's leader can leave a put undetermined.
func (n *rawNeighbour) checkError(call string, key Key, err error) {
	excuses := append(n.plan.excuses(httpClient), undetermined)
	if err != nil && n.ctx.Err() == nil && !slices.Contains(excuses, n.driver.kindOf(err)) {
		n.fail(failure("result", "a raw %s of %.100s fails without a cause: %v", call, key, err))
	}
}

// check checks the operations that have begun until now. n may be nil.
func (n *rawNeighbour) check() []Failure {
	if n == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if v := n.ops.Check(func(key string) string { return key }, rawSearchSteps); v.Violation != "" {
		return []Failure{failure("history", "raw keys are not linearizable: %.4000s", v.Violation)}
	}
	return nil
}
