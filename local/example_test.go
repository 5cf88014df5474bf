package local_test

import (
	"context"
	"fmt"
	"os"

	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/local"
)

// A program starts a cluster, and uses it with TiKV's client.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "cluster-*")
	check(err)
	defer os.RemoveAll(dir)
	cluster, err := local.Start(ctx, local.Options{Stores: 1, Dir: dir})
	check(err)
	defer cluster.Close()

	client, err := txnkv.NewClient([]string{cluster.PD()})
	check(err)
	defer client.Close()
	txn, err := client.Begin()
	check(err)
	check(txn.Set([]byte("hello"), []byte("world")))
	check(txn.Commit(ctx))

	txn, err = client.Begin()
	check(err)
	entry, err := txn.Get(ctx, []byte("hello"))
	check(err)
	fmt.Println(string(entry.Value))
	// Output: world
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
