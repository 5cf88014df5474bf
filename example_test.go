package shoal_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/local"
)

// The examples without a cluster of their own use these.
var (
	ctx = context.Background()
	db  *shoal.DB
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// A program runs a cluster inside itself, and books a room unless it has a booking.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "cluster-*")
	check(err)
	defer os.RemoveAll(dir)
	cluster, err := local.Start(ctx, local.Options{Stores: 1, Dir: dir})
	check(err)
	defer cluster.Close()
	db, err := shoal.Open(ctx, []string{cluster.PD()}, shoal.Options{})
	check(err)
	defer db.Close()

	for _, guest := range []string{"ann", "bob"} {
		err := db.Update(ctx, func(tx *shoal.Tx) error {
			for row, err := range tx.Scan(shoal.Prefix("booking/7/"), shoal.Limit(1)) {
				return cmp.Or(err, fmt.Errorf("the room has %s", row.Key))
			}
			return tx.Put([]byte("booking/7/"+guest), []byte("Monday"))
		})
		fmt.Println(guest, err)
	}
	// Output:
	// ann <nil>
	// bob the room has booking/7/ann
}

func ExampleOpen() {
	options := shoal.Options{Keyspace: "shop"}
	options.TLS.CA, options.TLS.Cert, options.TLS.Key = "ca.pem", "shop.pem", "shop-key.pem"
	db, err := shoal.Open(ctx, []string{"10.0.0.1:2379", "10.0.0.2:2379"}, options)
	check(err)
	defer db.Close()
}

// A unique index: of two concurrent calls with one address, exactly one succeeds.
func ExampleDB_Update() {
	errTaken := errors.New("the address is taken")
	user, index := []byte("user/17"), []byte("address/ann@example.com")
	err := db.Update(ctx, func(tx *shoal.Tx) error {
		if _, err := tx.Get(index); !errors.Is(err, shoal.ErrNotFound) {
			return cmp.Or(err, errTaken)
		}
		if err := tx.Put(index, user); err != nil {
			return err
		}
		return tx.Put(user, []byte("Ann"))
	})
	switch {
	case errors.Is(err, shoal.ErrUndetermined):
		fmt.Println("the user may exist, now or later")
	case err != nil:
		fmt.Println("nothing was written:", err)
	}
}

// All rows are of one moment, so a concurrent transfer does not change the total.
func ExampleDB_View() {
	total := 0
	check(db.View(ctx, func(tx *shoal.Tx) error {
		for row, err := range tx.Scan(shoal.Prefix("account/")) {
			if err != nil {
				return err
			}
			balance, err := strconv.Atoi(string(row.Value))
			if err != nil {
				return err
			}
			total += balance
		}
		return nil
	}))
	fmt.Println(total)
}

func ExampleAt() {
	var before shoal.Timestamp
	check(db.View(ctx, func(tx *shoal.Tx) (err error) {
		before, err = tx.Timestamp()
		return err
	}))
	check(db.Delete(ctx, []byte("motto")))
	check(db.View(ctx, func(tx *shoal.Tx) error {
		value, err := tx.Get([]byte("motto"))
		fmt.Printf("it was %s\n", value)
		return err
	}, shoal.At(before)))
}

func ExampleStale() {
	check(db.View(ctx, func(tx *shoal.Tx) error {
		price, err := tx.Get([]byte("price/tea"))
		fmt.Printf("at most ten seconds ago: %s\n", price)
		return err
	}, shoal.Stale(10*time.Second)))
}

func ExampleDB_Get() {
	value, err := db.Get(ctx, []byte("motto"))
	if errors.Is(err, shoal.ErrNotFound) {
		value, err = []byte("none"), nil
	}
	check(err)
	fmt.Printf("%s\n", value)
}

func ExampleDB_Scan() {
	for row, err := range db.Scan(ctx, shoal.Prefix("order/"), shoal.Reverse(), shoal.Limit(20)) {
		check(err)
		fmt.Printf("%s: %s\n", row.Key, row.Value)
	}
}

func ExampleDB_Put() {
	check(db.Put(ctx, []byte("motto"), []byte("swim together")))
	check(db.Put(ctx, []byte("session/42"), []byte("ann"), shoal.WithTTL(30*time.Minute)))
}

// The two keys swap their values.
func ExampleTx_GetMany() {
	left, right := []byte("left"), []byte("right")
	check(db.Update(ctx, func(tx *shoal.Tx) error {
		values, err := tx.GetMany(left, right)
		if err != nil {
			return err
		}
		return cmp.Or(tx.Put(left, values[1]), tx.Put(right, values[0]))
	}))
}

// A queue: each job goes to exactly one caller.
func ExampleTx_Scan() {
	var job []byte
	check(db.Update(ctx, func(tx *shoal.Tx) error {
		job = nil // the function may run again
		for row, err := range tx.Scan(shoal.Prefix("job/"), shoal.Limit(1)) {
			if err != nil {
				return err
			}
			job = row.Value
			return tx.Delete(row.Key)
		}
		return nil
	}))
	fmt.Printf("%s\n", job)
}

func ExampleTx_Add() {
	check(db.Update(ctx, func(tx *shoal.Tx) error { return tx.Add([]byte("visits"), 1) }))
}

// A program keeps a copy of some keys. The watch begins at the snapshot, so it misses no change.
func ExampleDB_Watch() {
	keys, settings := shoal.Prefix("setting/"), map[string][]byte{}
	var copied shoal.Timestamp
	check(db.View(ctx, func(tx *shoal.Tx) (err error) {
		for row, err := range tx.Scan(keys) {
			if err != nil {
				return err
			}
			settings[string(row.Key)] = row.Value
		}
		copied, err = tx.Timestamp()
		return err
	}))
	for batch, err := range db.Watch(ctx, keys, copied) {
		check(err)
		for _, change := range batch.Changes {
			if change.Value == nil {
				delete(settings, string(change.Key))
			} else {
				settings[string(change.Key)] = change.Value
			}
		}
	}
}

// A server's address is registered for as long as the server lives.
func ExampleDB_NewLease() {
	lease, err := db.NewLease(ctx, 30*time.Second)
	check(err)
	check(db.Put(ctx, []byte("server/a"), []byte("10.0.0.7:80"), shoal.WithLease(lease)))
	<-lease.Done()
	fmt.Println("register again:", lease.Err())
}

// Fence rejects the write of a holder that has lost the lock without noticing.
func ExampleLease_Lock() {
	lease, err := db.NewLease(ctx, 30*time.Second)
	check(err)
	defer func() { check(lease.Revoke(ctx)) }()
	lock, err := lease.Lock(ctx, []byte("lock/report"))
	check(err)
	check(db.Update(ctx, func(tx *shoal.Tx) error {
		if err := tx.Fence(lock); err != nil {
			return err
		}
		return tx.Put([]byte("report"), []byte("all is well"))
	}))
	check(lock.Unlock(ctx))
}
