// Package pairlease (internal) renews, with one message, the leases of all regions that one raft worker leads
// and a worker of another store follows (R17). Without it, each region needs several heartbeats in an
// election timeout, and a store with thousands of awake regions spends more time on heartbeats than on
// writes.
//
// Each worker has a Requester for its leaders and a Grantor for its followers. Each pair of workers has a
// lease of its own, so the workers of a store share no state. A generation is a period in which a worker has
// granted a lease without interruption.
//
//	request  A worker adds a request to each bundle of heartbeats. It sends a bundle in each heartbeat
//	         interval, even if no region has a heartbeat, until its leaders no longer use the other store.
//	grant    Each worker of the other store that follows such regions promises that its followers hold their
//	         votes, as if each of them had received a heartbeat. The promise covers only the followers that
//	         have responded to such a bundle in the same generation, and each of them only for the grant's
//	         duration after that response (Cover).
//	extend   A leader records these responses in an Extension of its lease. Readers find it in the region's
//	         view, so a grant renews all regions without a visit to any of them.
//	suspend  A transfer, or a change of the members or of the range, suspends a region's lease. The leader
//	         then deletes the Extension.
package pairlease

import "github.com/shoal-kv/shoal/kv/raftstore/machine/boottime"

// Party is one side of a pair lease: a raft worker of a store.
type Party struct{ StoreID, Worker uint64 }

// Config is the configuration of a Requester and a Grantor.
type Config struct {
	// BootID identifies this start of the store, and Worker the raft worker in it.
	BootID, Worker uint64
	// RequestTicks is the time between two requests to a store. They end UnusedTicks after the last heartbeat
	// for it. A request is overdue OverdueTicks after the one before.
	RequestTicks, UnusedTicks, OverdueTicks uint64
	// Hold is the time for which a request renews the votes' hold, and Duration the longest time for which a
	// follower is covered after a heartbeat.
	Hold, Duration boottime.Instant
}

// uniqueID returns the nth ID of this worker. With high probability, no other worker and no other start of
// the store has the same ID, even if its boot ID is similar. It is never 0.
func (c *Config) uniqueID(n uint64) uint64 {
	return (c.BootID + (c.Worker<<48+n)*scatter) | 1<<63
}

// The product of scatter and gather is 1 modulo 2⁶⁴.
const scatter, gather = 0x9E3779B97F4A7C15, 0xF1DE83E19937733D

// WorkerOf returns the worker to which a session belongs, if the session is of this start of the store.
func WorkerOf(bootID, session uint64) uint64 { return (session - bootID) * gather &^ (1 << 63) >> 48 }
