package gateway

import (
	"cmp"
	"context"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// A watcher of transactions moves between feeds. It reads the live feed of its prefix while its position is
// in that feed's log, and otherwise a feed of past changes. Both feeds are shared, so they also contain other
// watchers' keys. Writes to those keys must not end the watch.

// catchUpRetry is the pause of a watcher that cannot get a feed at once.
const catchUpRetry = 500 * time.Millisecond

// next advances a watcher of transactions, and returns the changes of its next event. It returns no changes
// if the timer fires first.
func (w *watcher) next(wait time.Duration) (changes []change, err error) {
	timer, over := time.After(wait), false
	for err = w.interrupted(); err == nil && len(changes) == 0; {
		f := cmp.Or(w.past, w.live)
		switch v := f.view(); {
		case w.at >= v.floor && w.at < v.head:
			changes, w.at = v.after(w.at, w.keys)
			w.narrow = w.narrow && f == w.past
		case over:
			return nil, nil
		case w.at < v.floor && f == w.past: // a faster consumer has made the feed drop these changes
			w.leavePast()
		case w.at < v.floor:
			over, err = w.catchUp(v.floor, timer)
		// The error of a feed that began earlier may concern changes that this watcher does not need.
		case f == w.past && (v.done || v.err != nil && f.from < w.at):
			w.leavePast()
		case overwhelmed(v.err) && f.name != w.ownFeed():
			err = w.abandon(f)
		case v.err != nil:
			return nil, v.err
		default:
			if f == w.past {
				f.want(w.at)
			}
			over, err = w.await(v.changed, timer)
		}
	}
	return changes, err
}

// nextOfPoll is next for a long poll. The wait concerns future changes, so a poll that is still catching up
// continues until the request's timeout. Otherwise each short poll would end before its feed of past changes
// fails, and its client would get empty events without end instead of too_old.
func (w *watcher) nextOfPoll(wait time.Duration) ([]change, error) {
	const step = 50 * time.Millisecond
	w.narrow = max(wait, w.timeout) < heartbeat // there may be no time to try a shared feed first
	for end := time.Now().Add(w.timeout); ; wait = step {
		changes, err := w.next(wait)
		if err != nil || len(changes) > 0 || w.at >= w.live.view().floor || time.Now().After(end) {
			return changes, err
		}
	}
}

// overwhelmed reports whether a feed has failed because its keys had more changes than it may keep, or a gap.
// A feed of fewer keys may then succeed.
func overwhelmed(err error) bool {
	code := errcode.Of(err)
	return code == errcode.TooOld || code == errcode.Throttled
}

// ownFeed names the feed that has only the prefix of the watcher's keys.
func (w *watcher) ownFeed() feedName {
	return feedName{
		space: w.live.name.space, prefix: string(w.keys.CommonPrefix()), single: w.params.has("key"),
		old: w.live.name.old, held: w.consumer != nil,
	}
}

// abandon leaves a shared feed that other keys may have overwhelmed. The watcher reads that period from a
// feed of only its own keys. Then it returns to a shared feed, because the limit of feeds is far below that
// of watchers.
func (w *watcher) abandon(f *feed) error {
	w.narrow = true
	if f == w.past {
		w.leavePast()
		return nil
	}
	live, err := w.joinFeed(w.keys.CommonPrefix())
	if err != nil {
		return err
	}
	w.gateway.feeds.leave(w.live)
	w.live = live
	return nil
}

// catchUp joins a feed with the changes up to a timestamp. When a shared feed fails, all its watchers need
// their own feeds at once, so the watchers beyond the limit of feeds pause. over is set if the timer fires
// during that pause.
func (w *watcher) catchUp(until uint64, timer <-chan time.Time) (over bool, err error) {
	name := w.live.name
	if w.narrow = w.narrow || w.consumer != nil; w.narrow {
		name = w.ownFeed()
	}
	w.past, err = w.gateway.feeds.catchUp(w.caller, name, w.at, until)
	if err == nil || !w.narrow {
		return false, err
	}
	pause, cancel := context.WithTimeout(context.Background(), catchUpRetry)
	defer cancel()
	return w.await(pause.Done(), timer)
}

func (w *watcher) leavePast() {
	w.gateway.feeds.leave(w.past)
	w.past = nil
}
