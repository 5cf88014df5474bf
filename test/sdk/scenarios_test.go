//go:build clients

package sdk

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// exchange is a step with its trace. A transaction that runs twice has the reads of both runs.
type exchange struct {
	step  step
	trace []string
}

func is(s step, trace ...string) exchange { return exchange{s, trace} }

func reverse(s step) step      { s.Reverse = true; return s }
func limit(n int, s step) step { s.Limit = n; return s }
func breaking(s step) step     { s.Break = true; return s }

func between(start, end string, s step) step {
	s.Value, s.End = []byte(start), []byte(end)
	return s
}

// scenarios use different keys, and run in this order.
var scenarios = []struct {
	name      string
	exchanges []exchange
}{
	{"keys with any bytes", anyBytes()},
	{"write skew", []exchange{
		is(update(put("duty/ann", "on"), put("duty/bob", "on"))),
		is(update(getMany("duty/ann", "duty/bob"), meanwhile(put("duty/bob", "off")), put("duty/ann", "off")),
			"on", "on", "on", "off"),
		is(update(get("duty/eve"), meanwhile(put("duty/eve", "on")), put("duty/ann", "on")), "absent", "on"),
		is(update(get("duty/ann"), meanwhile(remove("duty/ann")), put("duty/ann", "off")), "on", "absent"),
		is(update(get("duty/eve"), meanwhile(put("duty/ann", "other")), put("duty/ann", "blind")), "on"),
		is(get("duty/ann"), "blind"),
	}},
	{"phantoms", []exchange{
		is(update(scan("room/"), meanwhile(put("room/5", "a")), put("booked", "1")), "room/5=a"),
		is(update(scan("room/"), meanwhile(remove("room/5")), put("booked", "2")), "room/5=a"),
		is(put("room/5", "a")),
		// A transaction depends on the rows up to the one at which it has stopped, and on no others.
		is(update(breaking(scan("room/")), meanwhile(put("room/6", "b")), put("booked", "3")), "room/5=a"),
		is(update(breaking(scan("room/")), meanwhile(put("room/5", "c")), put("booked", "4")), "room/5=a", "room/5=c"),
		is(update(limit(1, scan("room/")), meanwhile(put("room/4", "d")), put("booked", "5")), "room/5=c", "room/4=d"),
		is(update(limit(1, reverse(scan("room/"))), meanwhile(put("room/5", "e")), put("booked", "6")), "room/6=b"),
		is(update(breaking(reverse(scan("room/"))), meanwhile(put("room/7", "f")), put("booked", "7")), "room/6=b", "room/7=f"),
	}},
	{"own writes", []exchange{
		is(update(put("own/b", "1"), put("own/d", "2"), put("own/f", "3"))),
		is(update(put("own/a", "4"), remove("own/b"), add("own/c", 5), add("own/d", 6), put("own/g", "7"), add("own/g", 1),
			put("own0", "outside"), scan("own/"), limit(2, reverse(scan("own/"))), between("own/b", "own/f", scan("own/")),
			between("own/f", "own/b", scan("own/")), getMany("own/b", "own/d", "own/g", "own/d")),
			"own/a=4", "own/c=5", "own/d=8", "own/f=3", "own/g=8", "own/g=8", "own/f=3", "own/c=5", "own/d=8",
			"absent", "8", "8", "8"),
		is(scan("own/"), "own/a=4", "own/c=5", "own/d=8", "own/f=3", "own/g=8"),
	}},
	{"pages", pages()},
	{"integers", []exchange{
		is(add("int/a", 1<<53+1)),
		is(update(add("int/a", 1), add("int/a", 1), get("int/a")), "9007199254740995"),
		is(update(get("int/b"), add("int/a", 2), meanwhile(add("int/a", 4))), "absent"),
		is(get("int/a"), "9007199254741001"),
		is(add("int/a", math.MaxInt64), "!NotInteger"),
		is(update(add("int/b", math.MinInt64), add("int/b", -1)), "!NotInteger"),
		is(update(put("int/b", "+007"), add("int/b", -8), get("int/b")), "-1"),
		is(update(put("int/c", " 1"), add("int/c", 1)), "!NotInteger"),
		is(put("int/c", "1\n")),
		is(update(add("int/c", 1), get("int/c")), "!NotInteger"),
		is(update(add("int/c", 1), remove("int/a")), "!NotInteger"),
		is(get("int/a"), "9007199254741001"),
	}},
	{"limits", limits()},
	{"expired snapshots", []exchange{
		is(put("old", "1")),
		is(view(mark, meanwhile(put("old", "2")), get("old")), "1"),
		is(viewMarked(get("old")), "1"),
		is(update(get("old"), pause, put("old", "3")), "2", "!TooOld"),
		is(viewMarked(get("old")), "!TooOld"),
		is(viewMarked(scan("old")), "!TooOld"),
		is(get("old"), "2"),
	}},
}

func anyBytes() (all []exchange) {
	// In UTF-16 the emoji would precede U+FFFD. The last two keys surround the reserved ones.
	keys := []string{"\x00", "\x00\x00", " +&=?#", "%", "%2F", ".", "..", "/", "/../a", "//", "\ufffd", "😀", "\xff", "\xff\xff\xff"}
	var puts []step
	var rows []string
	for _, key := range keys {
		puts, rows = append(puts, put(key, "\xfe"+key)), append(rows, key+"=\xfe"+key)
	}
	all = append(all, is(update(append(puts, scan(""))...), rows...), is(scan(""), rows...))
	for _, key := range keys {
		all = append(all, is(get(key), "\xfe"+key))
	}
	return append(all, is(scan("/"), rows[7:10]...), is(scan("\xff"), rows[12:]...),
		is(update(scan("\xff\xff"), meanwhile(remove("\xff\xff\xff")), put("\x00", "1")), rows[13]))
}

// pages has more keys than a page, a batch of gets, or a commit in one phase.
func pages() []exchange {
	var puts []step
	var keys, values, rows []string
	for i := range 1200 {
		key, value := fmt.Sprintf("page/%04d", i), fmt.Sprint(i)
		puts, keys = append(puts, put(key, value)), append(keys, key)
		values, rows = append(values, value), append(rows, key+"="+value)
	}
	backwards := slices.Clone(rows)
	slices.Reverse(backwards)
	return []exchange{
		is(update(puts...)), is(scan("page/"), rows...), is(reverse(scan("page/")), backwards...),
		is(update(getMany(keys...), put("paged", "1")), values...),
		is(update(remove("page/0000"), limit(150, scan("page/"))), rows[1:151]...),
	}
}

func limits() []exchange {
	longest, large := strings.Repeat("k", 8<<10), strings.Repeat("v", 4<<20)
	return []exchange{
		is(put(longest, "1")),
		is(update(limit(1, scan(longest)), put("limit/a", "1")), longest+"=1"),
		is(put(longest+"k", "1"), "!TooLarge"),
		is(get(""), "!Invalid"),
		is(put("\xff\xffshoal/a", "1"), "!Invalid"),
		is(update(put("limit/a", "2"), ignore(get(""))), "!Invalid"),
		is(update(put("limit/a", large), put("limit/b", large)), "!TooLarge"),
		is(get("limit/a"), "1"),
		is(put("limit/a", large)), is(put("limit/b", large)),
		is(view(getMany("limit/a", "limit/b")), large, large),
	}
}

func TestScenarios(t *testing.T) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 1, quickStores(t)...)
	g := startGateway(t, c)
	inNew := func(keyspace string) target {
		c.Run("ctl", "keyspace", "create", keyspace)
		return target{cluster: c, urls: []string{g.url}, keyspace: keyspace, timeout: timeout}
	}
	drivers := make(map[string]driver)
	for _, language := range languages {
		drivers[language] = inNew(language).driver(t, language)
	}
	for version, released := range releasedClients(t) {
		for _, language := range []string{"python", "typescript"} { // asyncio sends the same requests as python
			name := language + "-" + strings.ReplaceAll(version, ".", "-")
			drivers[name] = released.driver(t, inNew(name), language)
		}
	}
	db := open(t, target{cluster: c, keyspace: "go", timeout: timeout})
	for _, s := range scenarios {
		for i, e := range s.exchanges {
			// gc ends the transactions of all keyspaces, so all clients pause for the same one.
			paused, collected := make(chan struct{}, len(drivers)), make(chan struct{})
			var running sync.WaitGroup
			for language, run := range drivers {
				running.Go(func() {
					arrive := sync.OnceFunc(func() { paused <- struct{}{} })
					defer arrive()
					got := run(e.step, func() { arrive(); <-collected })
					if !slices.Equal(e.trace, got) {
						t.Errorf("%s: %s, step %d:\nwant %.40q\n got %.40q", language, s.name, i, e.trace, got)
					}
				})
			}
			for range drivers {
				<-paused
			}
			if slices.ContainsFunc(e.step.Steps, func(s step) bool { return s.Op == pause.Op }) {
				collectGarbage(t, c, db, g)
			}
			close(collected)
			running.Wait()
		}
	}
}

// collectGarbage returns when the store and the gateway refuse all earlier snapshots.
func collectGarbage(t *testing.T, c *process.Cluster, db *shoal.DB, g gateway) {
	err := db.View(t.Context(), func(tx *shoal.Tx) error {
		now, err := tx.Timestamp()
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			c.Run("ctl", "gc", "run", "--keep", "0s")
			_, err := tx.Get([]byte("any"))
			return errors.Is(err, shoal.ErrTooOld)
		}, timeout, 5*often)
		require.Eventually(t, func() bool {
			g.status("/v1/keyspaces/none/txn/count") // makes the gateway read the safe point again
			// The range is empty, so no store is asked.
			return g.status(fmt.Sprintf("/v1/keyspaces/go/txn/count?start=b&end=a&at=%d", now)) == http.StatusGone
		}, timeout, 5*often)
		return nil
	})
	require.ErrorIs(t, err, shoal.ErrTooOld)
}
