package request

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Rules are the settings that determine how a store handles requests.
type Rules struct {
	Limits Limits
	// TTL is set if raw values are stored with an expiry. The existing data must have been written in this mode.
	TTL bool
	// OnExpired receives a range of stored keys in which a scan has stepped over many expired raw values. It
	// must not block. It may be nil.
	OnExpired func(*metapb.Region, engine.CF, engine.Range)
	// Keyspaces reports whether the cluster has keyspaces. Then scans of API version 1 omit the keys of
	// keyspaces. It may be nil.
	Keyspaces func() bool
	// SafePoint returns the txn safe point, which only grows. It may be nil.
	SafePoint func() uint64
	// NewSafePoint reports whether there may be clients that do not know the present txn safe point yet. It may
	// be nil.
	NewSafePoint func() bool
	// MustVerify reports whether a timestamp is so far ahead that the store must ask the scheduler about it. It
	// may be nil.
	MustVerify func(ts uint64) bool
	// Closed returns the closed timestamp of the replica that serves a target, and whether that replica leads
	// the region. It may be nil.
	Closed func(at storage.Target) (ts uint64, leads bool, err error)
	// NewPrefetcher returns a Prefetcher for some keys of a keyspace. It may be nil.
	NewPrefetcher func(owner keyspace.Space, keys [][]byte, load Load) Prefetcher
}
