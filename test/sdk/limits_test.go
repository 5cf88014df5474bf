//go:build clients

package sdk

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// The limits of docs/reference/limits.md, with the greatest settings.
const longestKey, longestLeasedKey, mostBytes, mostKeys = 32 << 10, 8 << 10, 8 << 20, 100_000

// padded returns a key of a length, whose base64 needs the most escapes in a URL.
func padded(prefix string, length int) string {
	prefix += strings.Repeat("/", (3-len(prefix)%3)%3)
	return (prefix + strings.Repeat("\xfb\xef\xbe", length/3))[:length]
}

func numbered(prefix string, count, length int) (keys []string) {
	for i := range count {
		keys = append(keys, padded(fmt.Sprintf("%s%06d", prefix, i), length))
	}
	return keys
}

func putAll(keys []string, value string) (steps []step) {
	for _, key := range keys {
		steps = append(steps, put(key, value))
	}
	return steps
}

func absent(keys []string) []string { return slices.Repeat([]string{"absent"}, len(keys)) }

func atTheLongestKey(began int64) []exchange {
	stem, leased := padded("long/", longestKey-1), padded("leased", longestLeasedKey)
	key, next := stem+"a", stem+"b"
	many := numbered("many/", 40, longestKey)
	tooManyForABody := numbered("none/", 1000, longestKey)
	return []exchange{
		is(put(key, "1")), is(add(next, 2)), is(get(key), "1"),
		is(update(scan(key), put("other", "1")), key+"=1"),
		is(between(key+"\x00", next+"\x00", scan("")), next+"=2"),
		is(update(limit(1, reverse(between(key, next, scan("")))), put("other", "2")), key+"=1"),
		is(remove(next)), is(update(deleteRange(key))), is(scan("long/")),
		is(watchKey(key, began), "1", "absent"), is(watch(next, began), "2", "absent"),
		is(update(putAll(many, "1")...)), is(deleteRange("many/")), is(scan("many/")),
		is(view(getMany(tooManyForABody...)), absent(tooManyForABody)...),
		is(put(key+"k", "1"), "!TooLarge"),
		is(lock(leased)), is(unlock), is(putWithTTL(leased)), is(addWithTTL(leased)), is(get(leased), "2"),
		is(putWithTTL(leased+"k"), "!TooLarge"),
	}
}

func atTheLargestTransaction(began int64) []exchange {
	largest := strings.Repeat("v", mostBytes-len("large"))
	// All limits hold at once. The small size has the most bytes in fewer keys.
	count := size.Pick(1024, mostKeys)
	read, written := numbered("read/", count, mostBytes/count), numbered("written/", count, mostBytes/count-1)
	return []exchange{
		is(put("large", largest)), is(view(getMany("large", "other")), largest, "2"), is(scan("large"), "large="+largest),
		is(remove("large")), is(watch("large", began), largest, "absent"),
		is(put("large", largest+"v"), "!TooLarge"),
		is(update(append([]step{getMany(read...)}, putAll(written, "1")...)...), absent(read)...),
		is(update(deleteRange("written/"))), is(scan("written/")),
	}
}

func TestEachCallWorksAtItsLimits(t *testing.T) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 1,
		quickStores(t, `storage.max-key-size = "32KiB"`, `raftstore.raft-entry-max-size = "32MiB"`)...)
	g := startGateway(t, c)
	for _, language := range languages {
		c.Run("ctl", "keyspace", "create", language)
	}
	began, err := open(t, target{cluster: c, keyspace: "go"}).Now(t.Context())
	require.NoError(t, err)
	all := target{cluster: c, urls: []string{g.url}, timeout: timeout}.inKeyspaces(t)
	for i, e := range slices.Concat(atTheLongestKey(int64(began)), atTheLargestTransaction(int64(began))) {
		all.expect(t, fmt.Sprintf("step %d (%s)", i, e.step.Op), e, 0)
	}

	// Only TiKV's clients can write a value above the limit of a transaction.
	huge := strings.Repeat("v", 32<<20-64<<10)
	for _, language := range languages {
		client, err := rawclient.OpenTxnIn(t.Context(), language, c.PD(), rpc.Files{}, false)
		require.NoError(t, err)
		txn, err := client.Begin()
		require.NoError(t, err)
		require.NoError(t, errors.Join(txn.Set([]byte("huge"), []byte(huge)), txn.Commit(t.Context()), client.Close()))
	}
	for _, e := range []exchange{
		is(view(getMany("huge", "other")), huge, "2"), is(scan("huge"), "huge="+huge),
		is(deleteRange("huge")), is(watch("huge", int64(began)), huge, "absent"),
	} {
		all.expect(t, "a huge value: "+e.step.Op, e, 0)
	}
}
