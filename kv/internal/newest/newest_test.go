package newest

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/keys"
)

// Package pebbledb compares the cache with an engine. These tests have the schedules that it seldom draws.

func encoded(key string) []byte { return keys.EncodeBytes(nil, []byte(key)) }

var put = (&keys.Write{Kind: keys.KindPut, StartTS: 1, Value: []byte("v")}).AppendTo(nil)

// records are stored keys, whose values are puts.
type records [][]byte

func (r *records) Key() []byte { return (*r)[0] }
func (*records) Value() []byte { return put }
func (r *records) Next() bool  { *r = (*r)[1:]; return len(*r) > 0 }

func (r *records) SeekGE(key []byte) bool {
	at, _ := slices.BinarySearchFunc(*r, key, bytes.Compare)
	*r = (*r)[at:]
	return len(*r) > 0
}

// newCache returns the cache of the keys a to d, with two versions each. during runs while a page is read.
func newCache(during func(*Cache) error) (c *Cache) {
	c = New(1<<20, func(_ keyrange.Range, use func(Records)) error {
		var all records
		for _, key := range []string{"a", "b", "c", "d"} {
			all = append(all, keys.Version(encoded(key), 3), keys.Version(encoded(key), 2))
		}
		use(&all)
		return during(c)
	})
	return c
}

func begin(c *Cache, key string) Write {
	return c.Begin(func(w Write) { w.Put(keys.Version(encoded(key), 9), put) })
}

// shown returns the keys of the first page, after a miss. A key whose change is unknown is in upper case.
func shown(c *Cache) (users string) {
	v := c.View()
	v.Missed(keyrange.Range{})
	run, _ := v.First(keyrange.Range{}, false)
	for i := range run.Len() {
		if change, known := run.At(i); known {
			users += string(change.User)
		} else {
			users += string(bytes.ToUpper(change.User))
		}
	}
	return users
}

// T38
func TestWhatHappensWhileAPageIsRead(t *testing.T) {
	for want, during := range map[string]func(*Cache) error{
		"abcd": func(*Cache) error { return nil },
		"ab":   func(c *Cache) error { begin(c, "c").End(); return nil },
	} {
		require.Equal(t, want, shown(newCache(during)))
	}
	for _, during := range []func(*Cache) error{
		func(c *Cache) error { begin(c, "").End(); return nil },
		func(c *Cache) error {
			c.Begin(func(w Write) { w.Replace(keyrange.Range{Start: encoded("c")}) }).End()
			return nil
		},
		func(*Cache) error { return errors.New("damaged") },
	} {
		require.Empty(t, shown(newCache(during)))
	}
}

// T38: a write that has begun before the plan has not shortened it, so the page must see that write.
func TestAPageWaitsForEarlierWrites(t *testing.T) {
	c := newCache(func(*Cache) error { return nil })
	w := begin(c, "x")
	require.Empty(t, shown(c))
	w.End()
	require.Equal(t, "abcd", shown(c))
}

// T38: a change is known only once all writes up to its own have ended.
func TestWritesEndInAnyOrder(t *testing.T) {
	c := newCache(func(*Cache) error { return nil })
	require.Equal(t, "abcd", shown(c))
	first, second := begin(c, "a"), begin(c, "bb")
	second.End()
	require.Equal(t, "AbBBcd", shown(c))
	first.End()
	require.Equal(t, "abbbcd", shown(c))
}
