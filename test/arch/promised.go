package arch

// Promised are the packages whose exported names other programs may use, besides the module's root. The
// module's package comment lists them, and test/compat checks their names.
var Promised = []string{
	"kv/engine", "kv/engine/enginetest", "kv/engine/memdb", "kv/engine/pebbledb", "kv/keys", "kv/storage", "local",
	"raft", "raft/node", "replica", "replica/boltstore", "replica/filesnap", "replica/replicatest", "replica/storetest",
	"shoaltest", "spool", "tuple", "watch",
}

// PromisedModules are promised packages that are modules of their own, so test/compat cannot import them.
var PromisedModules = []string{"replica/hashicorp"}
