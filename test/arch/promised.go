package arch

// Promised are the packages whose exported names other programs may use. The module's package comment lists
// them, and test/compat checks their names.
var Promised = []string{
	"kv/engine", "kv/engine/memdb", "kv/engine/pebbledb", "kv/keys", "kv/storage", "local", "raft", "raft/node",
	"replica", "replica/replicatest", "shoaltest", "spool", "watch",
}
