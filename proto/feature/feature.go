// Package feature (internal) controls what stores send to each other and write to their disks while builds of
// several releases run in one cluster.
//
// A release that adds a kind of log entry, a message or a format adds a level, and lists below the features
// of this level. A store registers the latest level that its build knows. Every answer of the scheduler
// contains the levels that the cluster may use (registration.Cluster). Feature.On decides.
//
// There are two kinds of features, because messages are temporary, and written data remains:
//
//   - A feature of messages is on as soon as every store knows it (Known). Stores learn this at different
//     times. That is harmless: Known is the lowest level of all stores, so a store that has not learned it
//     yet still understands the new messages. If an earlier build joins again, Known decreases, and the
//     feature is off everywhere after the next heartbeats. New messages sent until then are lost on the
//     earlier build, which ignores and counts them. A feature of messages must therefore tolerate the loss of
//     each message, as all messages between stores must.
//   - A closing feature is written to a raft log, to an engine or to a file, where an earlier build would
//     read it. It waits until an administrator has finished the upgrade (Finished), which requires that every
//     store and scheduler knows the level. From then on the scheduler rejects earlier builds, so the feature
//     is never turned off again. Every new kind of log entry is closing, because a store with an earlier
//     build would have to apply the entry after a restart.
//
// Some additions since release 0.1.0 are not features, because an earlier build ignores them and loses
// nothing:
//
//   - Fields of messages between stores: the simulator has the table (released), and runs stores that do not
//     know them.
//   - The metadata of package registration. A peer that sends none counts as level 0.
//   - Keys of a store's engines that an earlier build never reads (keys.VoteHold, keys.Starts). Their values
//     remain valid while an earlier build runs: the hold is the minimum that earlier starts may have
//     promised, and the scheduler knows the numbers of the starts.
//   - Tombstones without the epochs of merges, because no build reads these.
//   - The scheduler's records of stores and of the finished level. An earlier scheduler does not update them,
//     so in each term the scheduler trusts a store's level only after the store has reported it.
//   - The file in which a store reserves disk space. An earlier build does not touch it.
//
// A store that has not had an answer from a scheduler since its start uses nothing above level 0. It still
// reads everything that its build knows, because features control only writing and sending.
package feature

import "github.com/shoal-kv/shoal/proto/registration"

// Feature is an addition that earlier releases do not understand.
type Feature struct {
	Name string
	// Level is the first level that includes the feature.
	Level uint32
	// Closing means that no earlier release can open data written with the feature.
	Closing bool
}

// Latest is the level that this build registers. Release 0.1.0 registers none, which counts as level 0.
const Latest uint32 = 9

// The features, by level.
var (
	// Released is everything that release 0.1.0 understands.
	Released = Feature{Name: "what release 0.1.0 has"}

	// DataLevel: a store records in its data the level that a build needs to open it.
	DataLevel = Feature{Name: "data that name the level they need", Level: 1, Closing: true}

	// StoreMessages: the messages between stores for which kvproto has no type have their own types (package
	// storemsg).
	StoreMessages = Feature{Name: "own types for messages between stores", Level: 2}

	// Transactions: stores serve transactions, and raw requests only in a cluster with raw data.
	Transactions = Feature{Name: "transactions", Level: 2, Closing: true}

	// BulkLoad: regions ingest sorted tables that were written to every replica.
	BulkLoad = Feature{Name: "bulk load", Level: 3, Closing: true}

	// Segments: stores with pebble keep their raft log in segments (package segmentlog).
	Segments = Feature{Name: "raft log in segments", Level: 4, Closing: true}

	// Healing: stores find out which replica of a region is wrong, and rebuild it.
	Healing = Feature{Name: "replicas that heal by themselves", Level: 4}

	// SeparateValues: the data engine keeps large values apart from their keys.
	SeparateValues = Feature{Name: "large values apart from their keys", Level: 4, Closing: true}

	// Keyspaces: raw keys and transactions share a cluster, with API version 2 (package keyspace).
	Keyspaces = Feature{Name: "keyspaces", Level: 5, Closing: true}

	// Access: stores and schedulers check what the owner of a certificate may do (package access). An earlier
	// build would serve every request, and forward requests without the name of their sender.
	Access = Feature{Name: "grants for certificates", Level: 6, Closing: true}

	// Safeguards: keyspaces have limits and can be deleted, certificates can be revoked, and callers can have
	// the right monitor or a token. An earlier build would ignore the limits and revocations, serve a deleted
	// keyspace, and give its ID to a new one.
	Safeguards = Feature{Name: "keyspace limits and deletion, revocation, monitor, tokens", Level: 7, Closing: true}

	// Encryption: stores and schedulers encrypt the files and records that contain users' data.
	Encryption = Feature{Name: "encryption at rest", Level: 7, Closing: true}

	// Leases: keys of transactions can expire. An earlier scheduler would never end a lease, and an earlier
	// gateway would overwrite a key without taking it out of its lease.
	Leases = Feature{Name: "leases", Level: 8, Closing: true}

	// GatheredLeaders: the scheduler may save the balancer gather-leader, which an earlier one cannot load.
	GatheredLeaders = Feature{Name: "leaders that stay together", Level: 8, Closing: true}

	// Bundles: two stores exchange the heartbeats of all their regions in one message (storemsg.Bundle).
	Bundles = Feature{Name: "heartbeats in bundles", Level: 9}

	// Bounds: a prewrite returns to Shoal's own client the least timestamp at which it may commit. The client
	// then commits the other keys at a timestamp that may not be issued yet. A store of release 0.5.0 would
	// assume that it is issued.
	Bounds = Feature{Name: "commits across regions with one timestamp", Level: 9, Closing: true}

	// PresentReads: a leader serves gets and short scans without a timestamp (kv/request/present.go).
	PresentReads = Feature{Name: "reads without a timestamp", Level: 9}

	// EmptyValues: Shoal's own clients write empty values in transactions. An earlier gateway would find such a
	// key absent, and an earlier scheduler would not delete it at the end of its TTL or lease.
	EmptyValues = Feature{Name: "empty values in transactions", Level: 9, Closing: true}
)

// All lists the features since release 0.1.0, by level.
func All() []Feature {
	return []Feature{
		DataLevel, StoreMessages, Transactions, BulkLoad, Segments, Healing, SeparateValues, Keyspaces, Access,
		Safeguards, Encryption, Leases, GatheredLeaders, Bundles, Bounds, PresentReads, EmptyValues,
	}
}

// On reports whether the cluster may use the feature.
func (f Feature) On(c registration.Cluster) bool {
	if f.Closing {
		return f.Level <= min(c.Known, c.Finished)
	}
	return f.Level <= c.Known
}
