package gateway

import (
	"bytes"
	"context"
	stderrors "errors"
	"math"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/watch"
)

const (
	// maxFeeds limits all feeds, and ownFeeds those in use that one caller has started.
	maxFeeds, ownFeeds = 320, 256
	// maxFeedBytes limits the logs and pending changes of all feeds.
	maxFeedBytes = 256 << 20
	// feedLingers is how long a feed outlives its last watcher, for the next long poll.
	feedLingers = time.Minute
)

type feedName struct {
	space
	prefix string
	// single is set if the feed has only the key that equals prefix.
	single bool
	// old is set if the changes have old values, and held if a consumer catches up on the feed.
	old, held bool
}

// nameFeed returns the feed for the watchers of a prefix. For transactions it ends after the first / or :, so
// that the watchers of user/1 and user/2 share it. Leading separators count only if no other separator
// follows. Otherwise all keys that look like paths would share one feed. A feed of raw keys begins with all
// their values, so it covers only the prefix itself.
func nameFeed(in space, prefix []byte) feedName {
	separators := "/:"
	if bytes.HasPrefix(prefix, []byte{0x02}) { // a tuple whose first element is a string, which ends with a zero byte
		separators += "\x00"
	}
	leading := len(prefix) - len(bytes.TrimLeft(prefix, separators))
	if end := leading + bytes.IndexAny(prefix[leading:], separators) + 1; end > 0 && !in.raw {
		prefix = prefix[:end]
	}
	return feedName{space: in, prefix: string(prefix)}
}

// restrict removes the longer keys from a batch for a single key. Package watch selects only prefixes.
func (n feedName) restrict(b *watch.Batch) {
	if n.single {
		b.Changes = slices.DeleteFunc(b.Changes, func(c watch.Change) bool { return string(c.Key) != n.prefix })
		b.Gaps = slices.DeleteFunc(b.Gaps, func(g watch.Gap) bool { return !g.Contains([]byte(n.prefix)) })
	}
}

// feeds has all feeds. They use the gateway's certificate, not a caller's rights.
type feeds struct{ pool[*feed] }

func newFeeds(g *Gateway) *feeds {
	full := busy("%d change feeds, or %d for one caller; watchers share one if their keys are equal up to the first / or :",
		maxFeeds, ownFeeds)
	return &feeds{pool[*feed]{gateway: g, most: maxFeeds, own: ownFeeds, errLimit: full}}
}

// joinFeed returns the feed with the present changes of a prefix. All changes after its return are in it.
func (c *call) joinFeed(prefix []byte) (*feed, error) {
	name := nameFeed(c.client.space, prefix)
	name.old = c.params.flag("old")
	for end := time.Now().Add(c.timeout); ; {
		f, err := c.gateway.feeds.join(c, func(f *feed) bool { return f.name == name && f.until == 0 },
			func() *feed { return newFeed(name, 0, 0) })
		if errcode.Of(err) != errcode.TooOld || time.Now().After(end) {
			return f, err
		}
		// The feed has met a gap before the call could use it, and the gap may concern only other keys.
		if _, err := c.await(nil, time.After(catchUpRetry)); err != nil {
			return nil, err
		}
	}
}

// catchUp returns a feed with the changes of transactions after a timestamp. When a gateway restarts, all its
// watchers resume at once, and most of them can use the feed of one that is further behind.
func (fs *feeds) catchUp(caller string, name feedName, from, until uint64) (*feed, error) {
	return fs.use(caller, func(f *feed) bool {
		v := f.view()
		return f.name == name && f.until != 0 && v.floor <= from && (from < v.head || !v.done && from < f.until)
	}, func() *feed { return newFeed(name, from, until) })
}

// account records the memory of a feed, and returns the size to which it must trim its log. The logs together
// get half of the limit. Beyond the limit, a feed that has more than its share must end.
func (fs *feeds) account(f *feed) (keep int, err error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f.accounted = f.logBytes + f.pending.Bytes
	total := func() (sum int) {
		for _, other := range fs.all {
			sum += other.accounted
		}
		return sum
	}
	if total() > maxFeedBytes {
		fs.close(func(*feed) bool { return true })
	}
	n := max(len(fs.all), 1)
	if total() > maxFeedBytes && f.accounted > maxFeedBytes/n {
		return 0, busy("%d MiB for change feeds", maxFeedBytes>>20)
	}
	return min(keptBytes, maxFeedBytes/2/n), nil
}

// run fills a feed until it is done, has failed or is closed.
func (f *feed) run(ctx context.Context, g *Gateway) {
	opened := sync.OnceFunc(func() { close(f.opened) })
	defer opened()
	defer f.pending.Close()
	err := f.fill(ctx, g, opened)
	_, old := stderrors.AsType[*watch.TooOldError](err)
	_, behind := stderrors.AsType[*watch.LimitError](err)
	switch {
	case err == nil:
	case behind && f.name.held: // the next feed begins at the same changes
		f.fail(errcode.Errorf(errcode.Unavailable, "%v", err))
	case old || behind:
		f.fail(errcode.Errorf(errcode.TooOld, "%v", err))
	case errcode.OfAny(err) == errcode.Disabled:
		signal(g.states.hurry)
		f.fail(errcode.Errorf(errcode.Denied, "%v", err))
	default: // also other refusals: the watcher's next request finds the reason in the gateway's state
		signal(g.states.hurry)
		f.fail(err)
	}
}

func (f *feed) fill(ctx context.Context, g *Gateway, opened func()) error {
	// Without NoBarrier, any reader could use the gateway's right admin to hold back gc.
	o := watch.Options{
		Prefix: []byte(f.name.prefix), Keyspace: f.name.keyspace, Txn: !f.name.raw, From: f.from, Memory: maxPending,
		Old: f.name.old, Held: f.name.held, OwnKeys: true, NoBarrier: true,
		Warn: func(text string) { g.log.Warn("a change feed is disturbed", zap.String("reason", text)) },
	}
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = g.options.Files.CA, g.options.Files.Cert, g.options.Files.Key
	o.ClusterID, f.pending.Warn = f.name.cluster, o.Warn
	w, err := watch.Open(ctx, g.cluster.Addresses(), o)
	if err != nil {
		return err
	}
	stop := sync.OnceFunc(func() { _ = w.Close() }) // it always succeeds
	defer stop()
	if !f.name.raw {
		first, err := w.Next(ctx)
		if err != nil {
			return err
		}
		v := f.view()
		v.floor, v.head, v.resolved = first.Resolved, first.Resolved, first.Resolved
		f.publish(v, false)
	}
	opened()
	for keep := math.MaxInt; !f.view().done; {
		var b watch.Batch
		if f.pending.HasMore() {
			stop()
			err = f.drain(ctx, keep)
		} else if b, err = w.Next(ctx); err == nil {
			err = f.add(&b, keep)
		}
		if err != nil {
			return err
		}
		if keep, err = g.feeds.account(f); err != nil {
			return err
		}
	}
	return nil
}

// running returns the number of feeds that receive changes, and the least resolved timestamp of the live
// feeds, or 0 if no live feed has one.
func (fs *feeds) running() (n int, least uint64) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, f := range fs.all {
		if v := f.view(); !v.done && v.err == nil {
			if n++; f.until == 0 && v.resolved > 0 && (least == 0 || v.resolved < least) {
				least = v.resolved
			}
		}
	}
	return n, least
}
