package shoal

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
)

// renewHoldEvery lets many renewals fail before a barrier expires.
const renewHoldEvery = kvclient.HoldFor / 15

// barriers is the part of a kvclient.Client that holds gc back.
type barriers interface {
	Hold(ctx context.Context, name string, ts uint64) error
	EndHold(ctx context.Context, name string)
}

// hold keeps gc from passing a snapshot until ctx ends, or the DB is closed.
func (db *DB) hold(ctx context.Context, b barriers, ts uint64) error {
	set := make(chan error, 1)
	err := db.inBackground(func() {
		held, end := context.WithCancel(ctx)
		defer end()
		defer context.AfterFunc(db.life, end)()
		keepBarrier(held, b, ts, set)
	})
	if err != nil {
		return err
	}
	select {
	case err = <-set:
	case <-ctx.Done():
	}
	return cmp.Or(db.checkUsable(ctx), err)
}

// keepBarrier sets a barrier, and sends the result to set. It renews the barrier until held ends, and then
// removes it.
func keepBarrier(held context.Context, b barriers, ts uint64, set chan<- error) {
	// A request that is on its way gets time for its answer. If it were cancelled, it could reach the scheduler
	// after the removal, and set the barrier again.
	requests, abandon := context.WithCancel(context.Background())
	defer abandon()
	defer context.AfterFunc(held, func() { time.AfterFunc(grace, abandon) })()

	name := fmt.Sprintf("view-%016x", rand.Uint64())
	err := b.Hold(requests, name, ts)
	set <- err
	if errcode.Of(err) == errcode.Denied {
		return
	}
	for err == nil && wait.Sleep(held, renewHoldEvery) {
		_ = b.Hold(requests, name, ts) // if gc passes the snapshot, its reads fail
	}
	ending, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	b.EndHold(ending, name) // also after an error, which may be a lost answer
}
