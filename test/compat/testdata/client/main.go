// Command client simulates a program with package shoal that dies during commits across regions, and leaves
// the locks and records of these commits.
//
//	client scheduler
//
// The keys a/…, b/… and c/… must be in three regions. A kill cannot hit a chosen step, so the commits use
// the two packages below package shoal, with a connection that stops at that step.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/internal/conn"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// death is a transaction that puts a/NAME, deletes a/NAME/gone, adds to b/NAME and puts b/NAME/long.
type death struct {
	name string
	// validates adds a read in a third region, so that the primary key gets a lock too.
	validates            bool
	repeated, repeatable bool
	// The client dies before its first atomic command, or loses that command. Otherwise it dies as soon as the
	// primary key is committed.
	early, loses bool
	// parallel replaces the addition with an empty value, so that the transaction commits in parallel. The client
	// sends only the prewrites of these regions, counted from 0, and then dies.
	parallel []int
}

var deaths = []death{
	{name: "no primary lock", early: true},
	{name: "committed at once"},
	{name: "cleaned up", loses: true},
	{name: "pushable", validates: true, early: true},
	{name: "not pushable", validates: true, repeated: true, early: true},
	{name: "committed after a validation", validates: true},
	{name: "committed over HTTP", repeatable: true},
	{name: "committed in parallel", parallel: []int{0, 1}},
	{name: "parallel without a secondary lock", parallel: []int{0}},
	{name: "parallel without a primary lock", parallel: []int{1}},
}

func (d death) writes() []keyclient.Write {
	writes := []keyclient.Write{
		{Key: []byte("a/" + d.name), Value: []byte("2")},
		{Key: []byte("a/" + d.name + "/gone"), Op: atomicpb.Delete},
		{Key: []byte("b/" + d.name), Op: atomicpb.Add, By: 1},
		{Key: []byte("b/" + d.name + "/long"), Value: []byte(strings.Repeat("2", 1000))},
	}
	if d.parallel != nil {
		writes[2] = keyclient.Write{Key: writes[2].Key}
	}
	return writes
}

// dying is the connection of one transaction.
type dying struct {
	*conn.Conn
	death
}

func (d *dying) Exchange(ctx context.Context, calls []keyclient.Call) {
	prewrite, _ := calls[0].Request.(*kvrpcpb.PrewriteRequest)
	switch _, atomic := calls[0].Request.(*kvrpcpb.RawCoprocessorRequest); {
	case prewrite.GetUseAsyncCommit():
		for _, i := range d.parallel {
			d.Conn.Exchange(ctx, calls[i:i+1])
		}
		runtime.Goexit()
	case atomic && d.early:
		runtime.Goexit()
	case atomic && d.loses:
		calls[0].Err = errors.New("the request was lost")
	default:
		d.Conn.Exchange(ctx, calls)
	}
}

// Background drops the second phase.
func (*dying) Background(context.Context, func(context.Context)) {}

func (d *dying) commit(ctx context.Context) {
	c := keyclient.New(d, keyclient.Config{})
	if d.parallel != nil {
		learnOfBounds(ctx, c, d.name)
	}
	start, err := c.Timestamp(ctx)
	check(err)
	txn := keyclient.Commit{Start: start, ReadAt: start, Writes: d.writes(), Repeated: d.repeated, Repeatable: d.repeatable}
	if d.validates {
		txn.Keys = [][]byte{[]byte("c/counter")}
	}
	if _, err := c.Commit(ctx, txn); !d.loses {
		check(err)
	}
}

// learnOfBounds commits a transaction that changes nothing. A client commits in parallel only after a store
// has returned a bound to it.
func learnOfBounds(ctx context.Context, c *keyclient.Client, name string) {
	start, err := c.Timestamp(ctx)
	check(err)
	_, err = c.Commit(ctx, keyclient.Commit{Start: start, Writes: []keyclient.Write{
		{Key: []byte("a/absent/" + name), Op: atomicpb.Delete}, {Key: []byte("b/absent/" + name), Op: atomicpb.Delete},
	}})
	check(err)
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	db, err := shoal.Open(ctx, os.Args[1:], shoal.Options{})
	check(err)
	var running sync.WaitGroup
	for range 50 { // concurrent additions share raft entries
		running.Go(func() {
			for range 50 {
				check(db.Update(ctx, func(tx *shoal.Tx) error { return tx.Add([]byte("c/counter"), 1) }))
			}
		})
	}
	running.Wait()
	check(db.Put(ctx, []byte("c/empty"), nil))
	for _, d := range deaths {
		for _, w := range d.writes() {
			check(db.Put(ctx, w.Key, []byte("1")))
		}
	}

	cluster, err := client.New(client.Options{PD: os.Args[1]})
	check(err)
	connection, err := conn.Open(ctx, cluster, time.Second)
	check(err)
	for _, d := range deaths {
		running.Go(func() { (&dying{connection, d}).commit(ctx) })
	}
	running.Wait()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
