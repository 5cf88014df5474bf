//go:build clients

package sdk

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

func page(prefix, cursor string, n int) step {
	return step{Op: "page", Key: []byte(prefix), Cursor: cursor, Limit: n}
}

// forge returns a cursor with a valid checksum. It also fixes the format, because programs keep cursors.
func forge(boundary string) string {
	b := []byte("\x01" + boundary)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

func TestPages(t *testing.T) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 1)
	to := target{cluster: c, urls: []string{startGateway(t, c).url}, timeout: timeout}
	db := open(t, to)
	var drivers []driver
	for _, language := range languages {
		drivers = append(drivers, to.driver(t, language))
	}
	for i, language := range languages {
		t.Run(language, func(t *testing.T) { testCursors(t, drivers[i]) })
	}
	t.Run("beside writers", func(t *testing.T) { testPagesBesideWriters(t, db, drivers) })
}

func testCursors(t *testing.T, run driver) {
	refused := []string{"!Invalid"}
	middle, below := forge("b/2\x00"), step{Op: "page", End: []byte("b"), Reverse: true, Limit: 9, Cursor: forge("")}
	exchanges := []exchange{
		is(update(put("a", "0"), put("b/1", "1"), put("b/2", "2"), put("b/3", "3"), remove("b/0"), put("c", "4"))),
		is(page("b/", "", 2), "b/1=1", "b/2=2", middle),
		is(page("b/", middle, 1), "b/3=3", ""),
		is(reverse(page("b/", middle, 1)), "b/2=2", forge("b/2")),
		is(reverse(page("b/", forge("b/"), 1)), ""),
		{page("b/", "", 0), refused},
		{below, refused},
		is(update(ignore(page("b/", "damaged", 1)), put("a", "lost")), refused...),
		// A page sees the transaction's writes, and conflicts with those of others.
		is(update(put("b/1", "own"), page("b/", "", 1), meanwhile(put("b/0", "other"))),
			"b/1=own", forge("b/1\x00"), "b/0=other", forge("b/0\x00")),
	}
	for _, cursor := range []string{
		forge("a"), forge("b"), forge("b0"), forge("c"), forge(""), middle[:len(middle)-1], middle[:8], middle + "=",
		middle + "\n", " " + middle, "B" + middle[1:], "A", "größe", "null",
	} {
		exchanges = append(exchanges, is(page("b/", cursor, 9), refused...), is(reverse(page("b/", cursor, 9)), refused...))
	}
	for _, e := range exchanges {
		require.Equal(t, e.trace, run(e.step, nil), "%+v", e.step)
	}
}

// drawKey returns one of few keys, many of which are adjacent or prefixes of each other.
func drawKey(random *rand.Rand) string {
	key := "p"
	for range random.IntN(4) {
		key += []string{"\x00", "a", "\xfb", "\xff"}[random.IntN(4)]
	}
	return key
}

// Each page is read by a random client, with the cursor of the previous one. Together the pages have each
// lasting key of their range exactly once, in order, and no key outside of it.
func testPagesBesideWriters(t *testing.T, db *shoal.DB, drivers []driver) {
	random, lasting := rand.New(rand.NewPCG(1, 0)), make(map[string]bool)
	for range 60 {
		key := drawKey(random)
		lasting[key] = true
		require.NoError(t, db.Put(t.Context(), []byte(key), nil))
	}
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for seed := range uint64(2) {
		writers.Go(func() {
			for random := rand.New(rand.NewPCG(2, seed)); wait.Sleep(ctx, 5*time.Millisecond); {
				if key := drawKey(random); lasting[key] || random.IntN(2) == 0 {
					assert.NoError(t, db.Put(t.Context(), []byte(key), nil))
				} else {
					assert.NoError(t, db.Delete(t.Context(), []byte(key)))
				}
			}
		})
	}
	for walk := range size.Pick(40, 2000) {
		s := page("p", "", 0)
		s.Value, s.End, s.Reverse = []byte(drawKey(random)), []byte(drawKey(random)), walk%2 == 1
		if walk%4 < 2 {
			s.Value, s.End = nil, nil
		}
		outside := func(key string) bool { return !keyrange.Range(s.keys()).Contains([]byte(key)) }
		seen := readAllPages(t, random, drivers, s)
		if s.Reverse {
			slices.Reverse(seen)
		}
		require.IsIncreasing(t, seen, "%+v", s)
		require.False(t, slices.ContainsFunc(seen, outside), "%+v: %q", s, seen)
		require.Subset(t, seen, slices.DeleteFunc(slices.Collect(maps.Keys(lasting)), outside), "%+v", s)
	}
}

// readAllPages returns the keys of all pages.
func readAllPages(t *testing.T, random *rand.Rand, drivers []driver, s step) []string {
	keys := []string{}
	for {
		s.Limit = 1 + random.IntN(9)
		trace := drivers[random.IntN(len(drivers))]([]step{s, view(s), update(s)}[random.IntN(3)], nil)
		rows := trace[:len(trace)-1]
		for _, row := range rows {
			keys = append(keys, strings.TrimSuffix(row, "="))
		}
		if s.Cursor = trace[len(rows)]; s.Cursor == "" {
			require.LessOrEqual(t, len(rows), s.Limit)
			return keys
		}
		require.Equal(t, url.QueryEscape(s.Cursor), s.Cursor)
		require.Len(t, rows, s.Limit)
		require.Less(t, len(keys), 100, "the pages do not end")
	}
}
