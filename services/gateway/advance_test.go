package gateway

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/tuple"
	"github.com/shoal-kv/shoal/watch"
)

func TestWhichWatchersShareAFeed(t *testing.T) {
	for prefix, want := range map[string]string{
		"": "", "user": "user", "user/1/a": "user/", "user:1": "user:", "/config/a": "/config/", "//a/b": "//a/", "/a": "/",
		string(tuple.Pack("user", 1)): string(tuple.Pack("user")), "a\x00b": "a\x00b",
	} {
		require.Equal(t, want, nameFeed(space{}, []byte(prefix)).prefix)
		require.Equal(t, prefix, nameFeed(space{raw: true}, []byte(prefix)).prefix)
	}
}

// watcherAt5 returns a watcher of the key app/a. Its pool starts no feed, and has only those of offer.
func watcherAt5() (w *watcher, offer func(name feedName, from, until uint64) *feed) {
	key := []byte("app/a")
	w = &watcher{call: testCall(nil, "GET", "/v1/watch?key=app/a"), at: 5}
	w.keys, w.client, w.gateway.feeds.own = keyrange.Range{Start: key, End: keyrange.After(key)}, new(spaceClient), 0
	return w, func(name feedName, from, until uint64) *feed {
		f := newFeed(name, from, until)
		f.opened, f.stop = make(chan struct{}), func() {}
		close(f.opened)
		w.gateway.feeds.all = append(w.gateway.feeds.all, f)
		return f
	}
}

func TestOtherKeysEndNoWatch(t *testing.T) {
	shared := feedName{prefix: "app/"}
	flood := func() *watch.Batch {
		changes := slices.Repeat([]watch.Change{changed("app/album", 6, 1<<20)}, maxPending>>20)
		return &watch.Batch{Resolved: 5, Changes: append(changes, changed("app/a", 7, 1))}
	}
	load := func() *watch.Batch {
		gap := watch.Gap{Range: watch.Range{Start: []byte("app/album")}}
		return &watch.Batch{Resolved: 5, Gaps: []watch.Gap{gap}, Changes: []watch.Change{changed("app/a", 7, 1)}}
	}
	for _, batch := range []func() *watch.Batch{flood, load} {
		for _, resumes := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				w, offer := watcherAt5()
				live := offer(shared, 10, 0)
				var failed *feed
				if resumes {
					failed = offer(shared, 5, 10)
					w.live, w.past, live.users = live, failed, 1
				} else {
					failed = offer(shared, 5, 0)
					w.live = failed
				}
				failed.users = 1
				failed.fail(failed.add(batch(), keptBytes))
				advance := func(count int, at uint64) {
					changes, err := w.next(heartbeat)
					require.NoError(t, err)
					require.Len(t, changes, count)
					require.Equal(t, at, w.at)
				}
				advance(0, 5) // there is no room for another feed yet

				own := offer(w.ownFeed(), 5, 10)
				require.NoError(t, own.add(batch(), keptBytes))
				require.NoError(t, own.add(&watch.Batch{Resolved: 10}, keptBytes))
				advance(1, 10)
				require.NoError(t, live.add(&watch.Batch{Resolved: 12, Changes: []watch.Change{changed("app/a", 11, 1)}}, keptBytes))
				advance(1, 12)
				require.Equal(t, []int{0, 0, 1}, []int{failed.users, own.users, live.users})
			})
		}
	}
}

func TestAGapInItsOwnKeysEndsAWatch(t *testing.T) {
	w, offer := watcherAt5()
	w.live = offer(feedName{prefix: "app/"}, 10, 0)
	w.past = offer(w.ownFeed(), 5, 10)
	w.past.fail(w.past.add(&watch.Batch{Resolved: 10, Gaps: []watch.Gap{{}}}, keptBytes))
	_, err := w.next(time.Second)
	require.Equal(t, errcode.TooOld, errcode.Of(err))
}

func TestAShortPollWaitsForPastChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, offer := watcherAt5()
		shared := feedName{prefix: "app/"}
		w.live, w.timeout = offer(shared, 10, 0), 10*time.Second
		past, own := offer(shared, 5, 10), offer(w.ownFeed(), 5, 10)
		_, err := w.nextOfPoll(time.Millisecond)
		require.NoError(t, err, "the timeout ends a poll whose feed is silent")
		require.Equal(t, 1, past.users, "short polls share a feed, because all of them catch up after a restart")

		meetGap := func(f *feed) { f.fail(f.add(&watch.Batch{Gaps: []watch.Gap{{}}}, keptBytes)) }
		time.AfterFunc(time.Second, func() { meetGap(past) })
		time.AfterFunc(2*time.Second, func() { meetGap(own) })
		_, err = w.nextOfPoll(time.Millisecond)
		require.Equal(t, errcode.TooOld, errcode.Of(err))
	})
}
