package tester

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/tikv/client-go/v2/tikv"

	"github.com/shoal-kv/shoal"
)

// isCalm reports whether each client can finish its work: nothing happens to the cluster, and no program ends
// early.
func (p *Plan) isCalm() bool {
	return len(p.Events) == 0 && p.Cluster.Requests == 0 &&
		!slices.ContainsFunc(p.Programs, func(p Program) bool { return p.Kill+p.Close > 0 })
}

// checkLocks requires that clients that do not die remove their own locks. Another client that meets a lock
// would remove it too, and the check could not notice that. But no program reads any more at this point.
func (r *run) checkLocks() bool {
	return !r.plan.isCalm() || r.await("remains", "a transaction has left a lock", func() error {
		locks, err := tikv.StoreProbe{KVStore: r.txn.KVStore}.ScanLocks(r.ctx, nil, []byte(aboveAllKeys), math.MaxUint64)
		for _, l := range locks {
			if !r.plan.Cluster.isOutside() || !Key(l.Key).isOfKeyspaces() { // the neighbours still write
				return fmt.Errorf("%.300v", l)
			}
		}
		return err
	})
}

// checkExpiry waits until the keys of all leases, and those with a short TTL, are gone.
func (r *run) checkExpiry() bool {
	var db *shoal.DB
	if !r.await("hang", "the cluster cannot be opened", func() (err error) {
		db, err = r.open(r.access.Keyspace)
		return err
	}) {
		return false
	}
	defer db.Close()
	return r.await("hang", "the keys cannot be read", func() error { return firstFleeting(r, db, false) }) &&
		r.await("remains", "a key has not expired", func() error { return firstFleeting(r, db, true) })
}

func firstFleeting(r *run, db *shoal.DB, isError bool) error {
	return db.View(r.ctx, func(tx *shoal.Tx) error {
		for row, err := range tx.Scan(shoal.Range{}) {
			if err != nil {
				return err
			}
			if isError && (Key(row.Key).isLock() || bytes.HasPrefix(row.Value, []byte(fleeting))) {
				return fmt.Errorf("%s is %s", Key(row.Key), valueOf(row.Value))
			}
		}
		return nil
	})
}

// checkKeys reads all keys through each interface, and writes each key. These calls belong to the history, so
// the interfaces must agree with it, and thus with each other.
func (r *run) checkKeys() bool {
	r.expect(failure("hang", "the keys cannot be read and written after the programs"))
	all := Call{Op: "view", Steps: []Step{{Op: "scan"}}}
	writers := []Thread{}
	for part := range slices.Chunk(slices.DeleteFunc(r.plan.keys(), Key.isLock), 8) {
		t := Thread{Copies: 1, Rounds: 1}
		for _, key := range part {
			steps := []Step{{Op: "get", Keys: []Key{key}}, {Op: "put", Keys: []Key{key}, Number: true, By: 1 << 40}}
			t.Calls = append(t.Calls, Call{Op: "update", Steps: steps})
		}
		writers = append(writers, t)
	}
	reader := []Thread{{Copies: 1, Rounds: 1, Calls: []Call{all}}}
	r.interpret("go", Program{Client: goClient, Threads: reader}, func() {})
	r.interpret("http", Program{Client: httpClient, Threads: reader}, func() {})
	r.interpret("last", Program{Client: goClient, Threads: writers}, func() {})
	return r.ctx.Err() == nil
}

// firstWaiter asks the stores who waits for a lock, as `shoal ctl txn list` does.
func (r *run) firstWaiter() error {
	stores, err := r.admin.API().AllStores(r.ctx)
	for _, s := range stores {
		conn, err := r.admin.Store(r.ctx, s.Store.Id)
		if err != nil {
			return err
		}
		waits, err := tikvpb.NewTikvClient(conn).GetLockWaitInfo(r.ctx, &kvrpcpb.GetLockWaitInfoRequest{})
		if err != nil || len(waits.Entries) > 0 {
			return cmp.Or(err, fmt.Errorf("%v", waits))
		}
	}
	return err
}

// busy lists the packages and types that appear in a server's stacks only while it works for a client.
var busy = []string{
	"shoal/kv/server.(*taskRun)", "shoal/kv/request.", "shoal/kv/txn.",
	"shoal/kv/commands.", "shoal/client/keyclient.",
}

// checkRemains requires that neither the servers nor package shoal keep anything for the programs.
func (r *run) checkRemains() bool {
	none := func(stacks string) error {
		if stacks != "" {
			return errors.New(stacks)
		}
		return nil
	}
	return r.await("remains", "package shoal has goroutines after Close", func() error {
		// The clients of a process share their idle connections to the scheduler's HTTP API.
		stacks := slices.DeleteFunc(strings.SplitAfter(goroutinesOf(r.ownerOf(goClient)), "\n\n"), func(stack string) bool {
			return strings.Contains(stack, "net/http.(*persistConn)")
		})
		return none(strings.Join(stacks, ""))
	}) && r.await("remains", "the servers still have work", func() error {
		m, err := r.metrics()
		for _, name := range []string{
			"tikv_scheduler_contex_total", "tikv_lock_manager_wait_table_status", "shoal_http_watchers",
		} {
			if err == nil && m[name] != 0 {
				err = fmt.Errorf("%s is %v", name, m[name])
			}
		}
		return err
	}) && r.await("remains", "a store still has a waiter", r.firstWaiter) &&
		r.await("remains", "the servers still have goroutines", func() error {
			return none(stacksWith(r.cluster.Goroutines(), busy...))
		})
}
