package main

import (
	"log"
	"os"
	"path/filepath"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/boltstore"
	"github.com/shoal-kv/shoal/replica/filesnap"
)

// This file is apart from main.go, because releases before 0.6.0 lack its packages.
func init() {
	openStores = func(c *replica.Config) func() {
		check(os.MkdirAll(c.Dir, 0o755))
		store, err := boltstore.Open(filepath.Join(c.Dir, "raft.db"))
		check(err)
		snapshots, err := filesnap.Open(filepath.Join(c.Dir, "snapshots"))
		check(err)
		c.Log, c.Stable, c.Snapshots = store, store, snapshots
		return func() { check(store.Close()) }
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
