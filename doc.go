// Package shoal is the client of Shoal, a sharded, replicated key-value store. It has serializable
// transactions, keys that expire, locks and watches.
//
//	db, err := shoal.Open(ctx, []string{"127.0.0.1:2379"}, shoal.Options{})
//	…
//	err = db.Update(ctx, func(tx *shoal.Tx) error {
//		for _, err := range tx.Scan(shoal.Prefix("booking/7/"), shoal.Limit(1)) {
//			return cmp.Or(err, errBooked)
//		}
//		return tx.Put([]byte("booking/7/ann"), []byte("Monday"))
//	})
//
// Begin with [DB.Update] and [DB.View]. The server is the command cmd/shoal, and `shoal playground` starts a
// cluster. TiKV's clients and the HTTP gateway can use the same keys.
//
// A call repeats its requests through the failures of stores and schedulers until its context ends, so give
// each context a deadline. The package has no global state, and logs nothing.
//
// If the context of a transaction or a read has an OpenTelemetry span that is being recorded, the call adds
// spans to that trace. [WithTag] names calls for the cluster's administrators.
//
// # Limits
//
// A call above a limit fails with [ErrTooLarge] or [ErrTooOld], and writes nothing.
//
//   - A key has from 1 byte to 8 KiB, unless the stores have another storage.max-key-size. A value has from
//     0 bytes to just below 8 MiB. Keys that begin with "\xff\xffshoal/" are reserved, and scans and watches
//     skip them.
//   - An Update writes at most 100,000 keys, with 8 MiB of keys and values. A put with a TTL or a lease
//     counts as several keys.
//   - An Update reads at most 100,000 keys and ranges, with 8 MiB of keys. A scan counts once.
//   - A transaction lasts at most for the cluster's gc.life-time, which is ten minutes by default. A View
//     with [Hold] has no such limit.
//
// In a cluster with keyspaces, a DB without [Options.Keyspace] cannot use keys that begin with r or x.
//
// # Libraries
//
// This package and the following ones are promised: a program that follows their documentation keeps
// working with the next release. A release breaks such a program only where users gain, and its changelog
// then gives the step to take.
//
//   - [github.com/shoal-kv/shoal/tuple] makes ordered keys of several parts, for tables and indexes.
//   - [github.com/shoal-kv/shoal/shoaltest] starts a cluster for a Go test.
//   - [github.com/shoal-kv/shoal/local] runs a cluster inside a program.
//   - [github.com/shoal-kv/shoal/watch] follows the changes of a range of keys (change data capture).
//   - [github.com/shoal-kv/shoal/spool] buffers writes on a local disk while a cluster is unreachable.
//   - [github.com/shoal-kv/shoal/replica] replicates a program's own state machine with raft.
//   - [github.com/shoal-kv/shoal/replica/replicatest] tests such a state machine under simulated faults.
//   - [github.com/shoal-kv/shoal/replica/boltstore] keeps a host's raft log and records in bbolt.
//   - [github.com/shoal-kv/shoal/replica/filesnap] keeps a host's snapshots in files.
//   - [github.com/shoal-kv/shoal/replica/storetest] checks a store of your own for a host.
//   - [github.com/shoal-kv/shoal/raft] is the raft algorithm as a deterministic machine.
//   - [github.com/shoal-kv/shoal/raft/node] drives that machine from a goroutine.
//   - [github.com/shoal-kv/shoal/kv/engine] is the interface of a storage engine.
//   - [github.com/shoal-kv/shoal/kv/engine/pebbledb] implements it with Pebble.
//   - [github.com/shoal-kv/shoal/kv/engine/memdb] implements it in memory.
//   - [github.com/shoal-kv/shoal/kv/engine/enginetest] checks an engine of your own.
//   - [github.com/shoal-kv/shoal/kv/keys] defines the keys that a store writes to its engines.
//   - [github.com/shoal-kv/shoal/kv/storage] is the interface between requests and replicated regions.
//
// So is [github.com/shoal-kv/shoal/replica/hashicorp], a module of its own, which moves a program from
// hashicorp/raft to package replica.
//
// # Internal packages
//
// All other packages may change in any release. Those that are not below a folder named internal begin their
// comment with "(internal)". Only the names that a promised package uses in its signatures stay, such as
// kv/config.Config in local.Options.
package shoal
