package gateway

import (
	"bytes"
	"context"
	stderrors "errors"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/gateway/kvclient"
	"github.com/shoal-kv/shoal/proto/keyspace"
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
}

// nameFeed returns the feed for the watchers of a prefix. For transactions it ends after the first / or :, so
// that the watchers of user/1 and user/2 share it. A feed of raw keys begins with all their values, so it
// covers no more than is needed.
func nameFeed(in space, prefix []byte) feedName {
	if i := bytes.IndexAny(prefix, "/:"); i >= 0 && !in.raw {
		prefix = prefix[:i+1]
	}
	return feedName{in, string(prefix)}
}

// feedUse is the part of a feed that the mu of feeds guards.
type feedUse struct {
	starter   string
	users     int
	idleSince time.Time
	bytes     int
	stop      context.CancelFunc
}

// feeds opens, shares and closes the feeds. They use the gateway's certificate, not a caller's rights.
type feeds struct {
	gateway *Gateway
	mu      sync.Mutex
	all     []*feed
}

func newFeeds(g *Gateway) *feeds { return &feeds{gateway: g} }

// join returns the feed with the present changes. All changes after its return are in it.
func (fs *feeds) join(ctx context.Context, caller string, name feedName) (*feed, error) {
	f, err := fs.use(caller, name, 0, 0, func(f *feed) bool { return f.until == 0 })
	if err != nil {
		return nil, err
	}
	select {
	case <-f.opened:
		err = f.view().err
	case <-ctx.Done():
		err = kvclient.Errorf(kvclient.Unavailable, "the change feed has not begun in time: try again")
	}
	if err != nil {
		fs.leave(f)
		return nil, err
	}
	return f, nil
}

// catchUp returns a feed with the changes of transactions after a timestamp. When a gateway restarts, all its
// watchers resume at once, and most of them can use the feed of one that is further behind.
func (fs *feeds) catchUp(caller string, name feedName, from, until uint64) (*feed, error) {
	return fs.use(caller, name, from, until, func(f *feed) bool {
		v := f.view()
		return f.until != 0 && f.from <= from && (from < v.head || !v.done && from < f.until)
	})
}

// use returns a feed that fits, or starts one. It must be left afterwards.
func (fs *feeds) use(caller string, name feedName, from, until uint64, fits func(*feed) bool) (*feed, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	own := 0
	for _, f := range fs.all {
		if f.name == name && f.view().err == nil && fits(f) {
			f.users++
			return f, nil
		}
		if f.starter == caller && f.users > 0 {
			own++
		}
	}
	if len(fs.all) >= maxFeeds {
		fs.closeOldest()
	}
	if len(fs.all) >= maxFeeds || own >= ownFeeds {
		return nil, busy("%d change feeds, or %d for one caller; watchers share one if their keys are equal up to the "+
			"first / or :", maxFeeds, ownFeeds)
	}
	ctx, stop := context.WithCancel(fs.gateway.alive)
	f := &feed{
		name: name, from: from, until: until, opened: make(chan struct{}),
		feedUse: feedUse{starter: caller, users: 1, stop: stop},
		now:     view{floor: from, head: from, changed: make(chan struct{})}, waiters: make(map[string][]chan struct{}),
	}
	fs.all = append(fs.all, f)
	fs.gateway.running.Go(func() { fs.run(ctx, f) })
	return f, nil
}

// leave ends a use of a feed, which may be nil.
func (fs *feeds) leave(f *feed) {
	if f == nil {
		return
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f.users--
	f.idleSince = time.Now()
	fs.close(func(other *feed) bool { return other == f && f.view().err != nil })
}

// closeIdle closes the feeds that have had no user since a time.
func (fs *feeds) closeIdle(since time.Time) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.close(func(f *feed) bool { return f.idleSince.Before(since) })
}

// closeOldest closes the feed that has been idle for the longest time, if any. The caller holds mu.
func (fs *feeds) closeOldest() {
	var oldest *feed
	for _, f := range fs.all {
		if f.users == 0 && (oldest == nil || f.idleSince.Before(oldest.idleSince)) {
			oldest = f
		}
	}
	fs.close(func(f *feed) bool { return f == oldest })
}

// close closes the selected feeds, unless they have users. The caller holds mu.
func (fs *feeds) close(selected func(*feed) bool) {
	fs.all = slices.DeleteFunc(fs.all, func(f *feed) bool {
		closes := f.users == 0 && selected(f)
		if closes {
			f.stop()
		}
		return closes
	})
}

// account records the memory of a feed, and returns the size to which it must trim its log. The logs together
// get half of the limit. Beyond the limit, a feed that has more than its share must end.
func (fs *feeds) account(f *feed) (keep int, err error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f.bytes = f.logBytes + f.pendingBytes
	total := func() (sum int) {
		for _, other := range fs.all {
			sum += other.bytes
		}
		return sum
	}
	if total() > maxFeedBytes {
		fs.close(func(*feed) bool { return true })
	}
	n := max(len(fs.all), 1)
	if total() > maxFeedBytes && f.bytes > maxFeedBytes/n {
		return 0, busy("%d MiB for change feeds", maxFeedBytes>>20)
	}
	return min(keptBytes, maxFeedBytes/2/n), nil
}

// run fills a feed until it is done, has failed or is closed.
func (fs *feeds) run(ctx context.Context, f *feed) {
	opened := sync.OnceFunc(func() { close(f.opened) })
	defer opened()
	err := fs.fill(ctx, f, opened)
	_, old := stderrors.AsType[*watch.TooOldError](err)
	_, behind := stderrors.AsType[*watch.LimitError](err)
	switch {
	case err == nil:
	case old || behind:
		f.fail(kvclient.Errorf(kvclient.TooOld, "%v", err))
	default: // also a refusal: the watcher's next request finds the reason in the gateway's state
		signal(fs.gateway.states.hurry)
		f.fail(err)
	}
}

func (fs *feeds) fill(ctx context.Context, f *feed, opened func()) error {
	g := fs.gateway
	// Without NoBarrier, any reader could hold back gc with the gateway's right.
	o := watch.Options{
		Prefix: []byte(f.name.prefix), Keyspace: f.name.keyspace, Txn: !f.name.raw, From: f.from, Memory: maxPending,
		NoBarrier: true, Warn: func(text string) { g.log.Warn("a change feed is disturbed", zap.String("reason", text)) },
	}
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = g.options.Files.CA, g.options.Files.Cert, g.options.Files.Key
	w, err := watch.Open(ctx, strings.Split(g.options.PD, ","), o)
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }() // it always succeeds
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
		b, err := w.Next(ctx)
		if err != nil {
			return err
		}
		hide(ctx, &b, f.name.space, g.states)
		if err := f.add(&b, keep); err != nil {
			return err
		}
		if keep, err = fs.account(f); err != nil {
			return err
		}
	}
	return nil
}

// hide removes the receipts from a batch. Directly below /v1 it also removes what concerns keyspaces, which
// package watch includes, and for which the watchers may have no grant.
func hide(ctx context.Context, b *watch.Batch, in space, states *states) {
	s := states.current.Load()
	// The cluster's first keyspace may be newer than the state. Keys that are text never look like its keys.
	if in.keyspace == "" && s.rules != nil && !s.hasKeyspaces() && slices.ContainsFunc(b.Changes, func(c watch.Change) bool {
		id, prefixed := keyspace.IDOf(c.Key)
		return prefixed && id <= math.MaxUint16
	}) {
		s = states.fresh(ctx)
	}
	foreign := in.keyspace == "" && s.hasKeyspaces()
	b.Changes = slices.DeleteFunc(b.Changes, func(c watch.Change) bool {
		_, prefixed := keyspace.ModeOf(c.Key)
		return foreign && prefixed || !in.raw && kvclient.IsReceipt(c.Key)
	})
	b.Gaps = slices.DeleteFunc(b.Gaps, func(g watch.Gap) bool {
		return foreign && (keyspace.Raw.Contains(g.Start, g.End) || keyspace.Txn.Contains(g.Start, g.End))
	})
}

// running returns the number of feeds that receive changes, and the least resolved timestamp of the present
// ones; 0 if there is none.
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
