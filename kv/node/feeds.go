package node

import (
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/storage/raftkv"
)

// feedSource connects the change feeds with the store's regions.
type feedSource struct {
	*raftstore.Router
	*raftkv.Storage
}

// feedLimits returns the limits of the store's change feeds.
func (n *Node) feedLimits() feed.Limits {
	l := feed.DefaultLimits()
	l.Memory, l.Pages = int(max(n.cfg.CDC.SinkMemoryQuota, config.MiB)), n.cfg.CDC.IncrementalScanConcurrency
	l.Stream = min(l.Stream, l.Memory/2)
	l.Page = min(l.Page, l.Stream/2) // a page that exceeds the memory would end its feed at each attempt
	return l
}
