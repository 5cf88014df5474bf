package cdc

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Clients describes the clients of the change feeds, those that are furthest behind first.
func (f *Feeds) Clients() []registration.Feed {
	f.mu.Lock()
	streams := f.machine.Streams()
	clients := make(map[uint64]feedStream, len(streams))
	for _, s := range streams {
		clients[s.ID] = f.streams[s.ID]
	}
	f.mu.Unlock()
	slices.SortFunc(streams, func(a, b feed.StreamStats) int {
		return cmp.Or(cmp.Compare(a.Reached, b.Reached), cmp.Compare(a.ID, b.ID))
	})
	list := make([]registration.Feed, min(len(streams), registration.MaxFeeds))
	for i := range list {
		s := &streams[i]
		list[i] = registration.Feed{
			Client: clients[s.ID].client, Watcher: clients[s.ID].watcher,
			Regions: s.Feeds, Starting: s.Starting, QueuedBytes: s.Bytes, RegionID: s.Slowest,
		}
		if s.Reached > 0 {
			f.closed.DescribeLag(&list[i], s.Reached)
		}
	}
	return list
}

// watcherOf returns the name that a stream's client has given itself, if any.
func watcherOf(ctx context.Context) string {
	names := metadata.ValueFromIncomingContext(ctx, registration.WatcherHeader)
	if len(names) == 0 {
		return ""
	}
	return strings.ToValidUTF8(names[0][:min(len(names[0]), registration.MaxWatcher)], "")
}
