//go:build e2e

package changes

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/watch"
)

// rawCopy follows raw keys like a program with a cache.
type rawCopy struct {
	*cluster
	values           map[string]string
	expires          map[string]time.Time
	resolved, resets uint64
}

func (f *rawCopy) follow(w *watch.Watcher, until func() bool) {
	for !until() {
		b, err := w.Next(f.ctx)
		require.NoError(f.t, err)
		for _, r := range b.Reset {
			f.resets++
			for key := range f.values {
				if key >= string(r.Start) && (len(r.End) == 0 || key < string(r.End)) {
					delete(f.values, key)
				}
			}
		}
		for _, c := range b.Changes {
			if f.values[string(c.Key)] = string(c.Value); c.Deleted {
				delete(f.values, string(c.Key))
			}
			f.expires[string(c.Key)] = c.Expires
			require.Equal(f.t, !c.Deleted && strings.HasPrefix(string(c.Key), "raw3"), !c.Expires.IsZero(), "%s", c.Key)
		}
		f.resolved = b.Resolved
	}
}

// catchUp follows until the copy has all acknowledged writes.
func (f *rawCopy) catchUp(w *watch.Watcher) {
	at := f.now()
	f.follow(w, func() bool { return f.resolved >= at })
}

// requireEqual requires that the values of the copy that have not expired are those of a scan.
func (f *rawCopy) requireEqual(raw *rawkv.Client) {
	maps.DeleteFunc(f.values, func(key, _ string) bool {
		return !f.expires[key].IsZero() && !f.expires[key].After(time.Now())
	})
	keys, values, err := raw.Scan(f.ctx, []byte("raw"), []byte("ray"), 100)
	require.NoError(f.t, err)
	scanned := make(map[string]string)
	for i := range keys {
		scanned[string(keys[i])] = string(values[i])
	}
	require.NotEmpty(f.t, scanned)
	require.Equal(f.t, scanned, f.values)
}

// A watcher of an empty cluster learns from the first write what it holds.
func TestRawChanges(t *testing.T) {
	t.Parallel()
	c := start(t, "storage.enable-ttl = true")
	raw, err := rawkv.NewClientWithOpts(c.ctx, []string{c.PD()})
	require.NoError(t, err)
	defer func() { require.NoError(t, raw.Close()) }()
	w := c.watch(watch.Options{Prefix: []byte("raw")})
	defer func() { require.NoError(t, w.Close()) }()
	require.NoError(t, raw.Put(c.ctx, []byte("other"), []byte("x")))
	f := c.followRaw(t, raw, w, []byte("raw5"))

	resets, brief := f.resets, []byte("raw3 expires")
	for _, r := range c.regions() {
		c.moveLeader(r.Meta, r.Leader.StoreId)
	}
	require.NoError(t, raw.PutWithTTL(c.ctx, brief, []byte("x"), 1))
	f.catchUp(w)
	require.Equal(t, resets, f.resets, "the feeds continue under other leaders")
	require.Contains(t, f.values, string(brief))
	require.Eventually(t, func() bool {
		value, err := raw.Get(c.ctx, brief)
		return err == nil && value == nil
	}, testTimeout, poll)
	f.requireEqual(raw)

	past := c.watch(watch.Options{From: c.now()})
	defer func() { require.NoError(t, past.Close()) }()
	for err == nil {
		_, err = past.Next(c.ctx)
	}
	require.ErrorContains(t, err, "only for transactions")
	var refused *watch.RefusedError
	require.ErrorAs(t, err, &refused)
}

// A watcher of a keyspace's raw keys sees neither the same keys of its neighbour nor those of transactions.
func TestRawChangesOfAKeyspace(t *testing.T) {
	t.Parallel()
	c := start(t)
	clients := make(map[string]*rawkv.Client)
	for _, name := range []string{"shop", "bank"} {
		_, err := c.api.CreateKeyspace(c.ctx, name)
		require.NoError(t, err)
		clients[name], err = rawkv.NewClientWithOpts(c.ctx, []string{c.PD()}, rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2),
			rawkv.WithKeyspace(name))
		require.NoError(t, err)
		defer func() { require.NoError(t, clients[name].Close()) }()
	}
	txn, err := txnkv.NewClient([]string{c.PD()}, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("shop"))
	require.NoError(t, err)
	defer func() { require.NoError(t, txn.Close()) }()

	began := c.now()
	outside := c.watch(watch.Options{From: began})
	defer func() { require.NoError(t, outside.Close()) }()
	// This watcher has feeds of transactions in the regions of raw keys.
	everything := c.watch(watch.Options{From: began, AllKeyspaces: true})
	defer func() { require.NoError(t, everything.Close()) }()
	w := c.watch(watch.Options{Prefix: []byte("raw"), Keyspace: "shop"})
	defer func() { require.NoError(t, w.Close()) }()
	long := strings.Repeat("long", 100) // is in the column family of raw keys
	for _, key := range []string{"raw1", "other"} {
		require.NoError(t, clients["bank"].Put(c.ctx, []byte(key), []byte("neighbour")))
		tx, err := txn.Begin()
		require.NoError(t, err)
		require.NoError(t, tx.Set([]byte(key), []byte(long)))
		require.NoError(t, tx.Commit(c.ctx))
	}
	c.followRaw(t, clients["shop"], w, stored(string(keyspace.Prefix(keyspace.Raw, 1))+"raw5"))

	own := c.watch(watch.Options{Prefix: []byte("raw"), Keyspace: "shop", Txn: true, From: began})
	defer func() { require.NoError(t, own.Close()) }()
	require.Equal(t, []string{"raw1=" + long}, c.changesTo(own, c.now()))
	prefix := string(keyspace.Prefix(keyspace.Txn, 1))
	require.ElementsMatch(t, []string{prefix + "raw1=" + long, prefix + "other=" + long}, c.changesTo(everything, c.now()))
	require.Empty(t, c.changesTo(outside, c.now()))

	_, err = watch.Open(c.ctx, []string{c.PD()}, watch.Options{Keyspace: "none"})
	var refused *watch.RefusedError
	require.ErrorAs(t, err, &refused)
	require.ErrorContains(t, err, "keyspace does not exist")
	_, err = watch.Open(c.ctx, []string{c.PD()}, watch.Options{Keyspace: "shop", From: began})
	require.ErrorContains(t, err, "only for transactions")
}

// changesTo returns the changes up to a timestamp, as key=value.
func (c *cluster) changesTo(w *watch.Watcher, ts uint64) (changes []string) {
	for {
		b, err := w.Next(c.ctx)
		require.NoError(c.t, err)
		for _, change := range b.Changes {
			changes = append(changes, string(change.Key)+"="+string(change.Value))
		}
		if b.Resolved >= ts {
			return changes
		}
	}
}

// followRaw requires that a copy of raw keys equals a scan once the resolved timestamp has passed the last
// write, although ranges are deleted and a region is split.
func (c *cluster) followRaw(t *testing.T, raw *rawkv.Client, w *watch.Watcher, split []byte) *rawCopy {
	var stop atomic.Bool
	var wg sync.WaitGroup
	for client := range size.Pick(4, 100) {
		wg.Go(func() {
			for n := client; !stop.Load(); n += 3 {
				key := fmt.Appendf(nil, "raw%d", n%10)
				switch {
				case n%10 == 3:
					_ = raw.PutWithTTL(c.ctx, key, fmt.Append(nil, n), 3600) // a failure is the same as no write
				case n%7 == 0:
					_ = raw.Delete(c.ctx, key)
				default:
					_ = raw.Put(c.ctx, key, fmt.Append(nil, n))
				}
			}
		})
	}
	f := &rawCopy{cluster: c, values: make(map[string]string), expires: make(map[string]time.Time)}
	f.catchUp(w)
	_, err := c.api.SplitRegions(c.ctx, [][]byte{split})
	require.NoError(t, err)
	f.catchUp(w)
	before := f.resets
	require.NoError(t, raw.DeleteRange(c.ctx, []byte("raw1"), []byte("raw4")))
	f.follow(w, func() bool { return f.resets > before })
	stop.Store(true)
	wg.Wait()
	f.catchUp(w)
	f.requireEqual(raw)
	return f
}
