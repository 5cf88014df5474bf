package cdc

import (
	"cmp"
	"slices"

	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Clients describes the clients of the change feeds, those that are furthest behind first.
func (f *Feeds) Clients() []registration.Feed {
	f.mu.Lock()
	streams := f.machine.Streams()
	clients := make(map[uint64]string, len(streams))
	for _, s := range streams {
		clients[s.ID] = f.streams[s.ID].client
	}
	f.mu.Unlock()
	slices.SortFunc(streams, func(a, b feed.StreamStats) int {
		return cmp.Or(cmp.Compare(a.Reached, b.Reached), cmp.Compare(a.ID, b.ID))
	})
	list := make([]registration.Feed, min(len(streams), registration.MaxFeeds))
	for i := range list {
		s := &streams[i]
		list[i] = registration.Feed{
			Client: clients[s.ID], Regions: s.Feeds, Starting: s.Starting, QueuedBytes: s.Bytes, RegionID: s.Slowest,
		}
		if s.Reached > 0 {
			f.closed.DescribeLag(&list[i], s.Reached)
		}
	}
	return list
}
