// Package proto (internal) has no code. Its subpackages hold the formats and rules that stores, schedulers
// and clients share.
//
// There is no .proto file here, because Shoal speaks the protocol of TiKV and PD: all messages are those of
// github.com/pingcap/kvproto. A fork of it would conflict with the copy in every program that links a client
// of TiKV beside package local or shoaltest. So Shoal puts its additions where a peer that does not know them
// ignores them: in gRPC metadata, in byte fields, and in services of its own.
//
// # Services
//
//	shoal.Backup   streams and sums a region's rows, with kvproto's messages (proto/backup)
//	shoal.Fence    makes a store send a heartbeat at once (proto/backup)
//	shoal.GC       names the ranges that have no old locks, with kvproto's messages (proto/gc)
//	shoal.Replica  calls between the hosts of package replica (replica/service.go)
//
// The scheduler's HTTP API is PD's, and Shoal's own routes are below /shoal/api/v1 (scheduler/api).
//
// # Byte fields of kvproto's messages
//
//	Entry.Data            the writes or the operation of a raft entry (kv/raftstore/entry)
//	RaftMessage.ExtraCtx  messages between stores that kvproto lacks (kv/raftstore/machine/storemsg)
//	SnapshotChunk.Data    a snapshot or a part of a backup (kv/raftstore/snapfile)
//
// # gRPC metadata
//
//	shoal-store-bin, shoal-cluster-bin  JSON with which a store and the scheduler describe themselves, in
//	                                    registrations and heartbeats (proto/registration)
//	shoal-holder-bin                    who holds the ID or address of a rejected store (proto/registration)
//	shoal-starting                      the start of a store that has not registered yet (kv/node)
//	shoal-caller-bin                    the sender of a request that a member forwards (rpc/caller.go)
//	shoal-origin                        that sender's address and keys, for the audit trail (rpc/origin.go)
//	shoal-cluster-id, shoal-from-boot,  both ends of a stream between stores (kv/raftstore/transport)
//	shoal-from-store-id,
//	shoal-to-store-id
//	shoal-snapshot-lanes                the form of tables that a snapshot's receiver accepts (the same)
//	shoal-backup-summary                the sums at the end of a backup's stream (proto/backup)
//	shoal-backup-empty-values           a backup also reads keys with an empty value (the same)
//	shoal-gaps                          a change feed reports gaps (proto/gap)
//	shoal-watcher-bin                   identifies a watcher's streams to all stores (proto/registration)
//
// A client of change feeds can also request the features shoal-raw and shoal-keyspace (kv/server/cdc).
// It demands a closed timestamp with a NotifyTxnStatus that has a checkpoint, and its store passes that on
// with a CheckLeader without terms (kv/closed/demand.go).
// The requests for leases name themselves in Context.RequestSource (proto/receipt), and so do those of a
// fence's holder (proto/registration). A standby adds a timestamp to the answers of Tso (scheduler/api).
// A request may have a tag in Context.ResourceGroupTag (proto/tag), and a trace's ID in Context.TraceId.
// Package proto/feature decides which formats a cluster of mixed releases may use.
package proto
