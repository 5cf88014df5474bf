package watch_test

import (
	"context"
	"fmt"

	"github.com/shoal-kv/shoal/watch"
)

// A watcher prints the changes of a prefix from now on. It needs a cluster, such as `shoal playground`.
func Example() {
	ctx := context.Background()
	w, err := watch.Open(ctx, []string{"127.0.0.1:2379"}, watch.Options{Prefix: []byte("user/"), Txn: true, Sorted: true})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer w.Close()
	for {
		batch, err := w.Next(ctx)
		if err != nil {
			fmt.Println(err)
			return
		}
		for _, c := range batch.Changes {
			fmt.Printf("%d: %q = %q, deleted: %t\n", c.CommitTS, c.Key, c.Value, c.Deleted)
		}
		// A program that saves batch.Resolved can continue there after a restart, with Options.From.
	}
}

// Follow keeps a map equal to the keys of a prefix.
func ExampleFollow() {
	users := map[string]string{}
	options := watch.Options{Prefix: []byte("user/"), Txn: true}
	err := watch.Follow(context.Background(), []string{"127.0.0.1:2379"}, options, func(b watch.Batch) error {
		for _, r := range b.Reset {
			for key := range users {
				if r.Contains([]byte(key)) {
					delete(users, key)
				}
			}
		}
		for _, c := range b.Changes {
			if c.Deleted {
				delete(users, string(c.Key))
			} else {
				users[string(c.Key)] = string(c.Value)
			}
		}
		if b.Resolved != 0 {
			fmt.Println(len(users), "users at timestamp", b.Resolved)
		}
		return nil
	})
	fmt.Println(err)
}
