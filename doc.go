// Package shoal is the root of Shoal, a sharded, replicated key-value store that speaks the protocol of TiKV
// and PD. It has no code. The server is the command cmd/shoal, and programs reach a cluster with a client of
// TiKV or over HTTP.
//
// # Libraries
//
// These packages are promised: a program that compiles against a release compiles against every later one.
//
//   - [github.com/shoal-kv/shoal/shoaltest] starts a cluster for a Go test.
//   - [github.com/shoal-kv/shoal/local] runs a cluster inside a program.
//   - [github.com/shoal-kv/shoal/watch] follows the changes of a range of keys (change data capture).
//   - [github.com/shoal-kv/shoal/spool] buffers writes on a local disk while a cluster is unreachable.
//   - [github.com/shoal-kv/shoal/replica] replicates a program's own state machine with raft.
//   - [github.com/shoal-kv/shoal/replica/replicatest] tests such a state machine under simulated faults.
//   - [github.com/shoal-kv/shoal/raft] is the raft algorithm as a deterministic machine.
//   - [github.com/shoal-kv/shoal/raft/node] drives that machine from a goroutine.
//   - [github.com/shoal-kv/shoal/kv/engine] is the interface of a storage engine.
//   - [github.com/shoal-kv/shoal/kv/engine/pebbledb] implements it with Pebble.
//   - [github.com/shoal-kv/shoal/kv/engine/memdb] implements it in memory.
//   - [github.com/shoal-kv/shoal/kv/keys] defines the keys that a store writes to its engines.
//   - [github.com/shoal-kv/shoal/kv/storage] is the interface between requests and replicated regions.
//
// Two releases have broken this promise for programs that implement engine.Iterator: 0.3.0 added the method
// ValueLen, and 0.5.0 added SetLimit and AtLimit. The methods stay, because other programs call them. No
// later release adds a method to an interface; `make apidiff` checks that.
//
// # Internal packages
//
// All other packages may change in any release. Those that are not below a folder named internal begin their
// comment with "(internal)". Only the names that a promised package uses in its signatures stay, such as
// kv/config.Config in local.Options.
package shoal
