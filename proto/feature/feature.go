// Package feature (internal) controls what stores send to each other and write to their disks while builds of
// several releases run in one cluster.
//
// A release that adds a kind of log entry, a message or a format adds a level, and lists the features
// of this level in All. A store registers the latest level that its build knows. Every answer of the
// scheduler contains the levels that the cluster may use (registration.Cluster). Feature.On decides.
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
// A feature is needed only while the previous release lacks it. Once Oldest reaches its level, delete the
// feature and its checks. An addition needs no feature if the previous release ignores it and loses nothing,
// such as a field of a message, or a key of an engine that this release never reads.
//
// A store that has not had an answer from a scheduler since its start uses no feature. It still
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

const (
	// Oldest is the level of the previous release. No process of a lower level may run beside this build. Stored
	// data of a lower level is raised to Oldest when its scheduler and its store start.
	Oldest uint32 = 9
	// Latest is the level that this build registers.
	Latest uint32 = 10
)

// UpgradeAdvice ends the message of a process that refuses to run beside one of a level below Oldest.
const UpgradeAdvice = "stop all stores and schedulers and start them with this release, " +
	"or upgrade them to release 0.7.0 first and run `shoal ctl upgrade finish`"

var (
	// Consumers are named watches. A store or a scheduler of an earlier release would delete the versions that
	// they hold.
	Consumers = Feature{Name: "consumers", Level: 10, Closing: true}
	// LifeTime is the life time of old versions that `shoal ctl gc keep` sets. A scheduler of an earlier
	// release would ignore it, and delete these versions.
	LifeTime = Feature{Name: "gc-keep", Level: 10, Closing: true}
	// Fence stops the writes to a standby, or to its source. An earlier release would accept them.
	Fence = Feature{Name: "fence", Level: 10, Closing: true}
	// DeferredLocks keeps short-lived locks in memory. After a crash, an earlier release would use the data
	// before it has repeated their writes.
	DeferredLocks = Feature{Name: "deferred-locks", Level: 10, Closing: true}
)

// All lists the features above the level Oldest, by level.
func All() []Feature { return []Feature{Consumers, LifeTime, Fence, DeferredLocks} }

// On reports whether the cluster may use the feature.
func (f Feature) On(c registration.Cluster) bool {
	if f.Closing {
		return f.Level <= min(c.Known, c.Finished)
	}
	return f.Level <= c.Known
}
