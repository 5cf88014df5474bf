package usage

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// prefixesOf returns the prefixes for keys that are all equally busy.
func prefixesOf(keys ...string) map[string]int {
	var all []*sampledKey
	for _, key := range keys {
		all = append(all, &sampledKey{Sample: Sample{Key: []byte(key), Amount: Amount{Reads: 1}}, seconds: 1})
	}
	divide(all, 0)
	found := make(map[string]int)
	for _, k := range all {
		found[string(k.Key[:k.prefix])]++
	}
	return found
}

func TestPrefixes(t *testing.T) {
	many := func(form string) (keys []string) {
		for i := range 100 {
			keys = append(keys, fmt.Sprintf(form, i*7919%1000))
		}
		return keys
	}
	require.Equal(t, map[string]int{"user:": 100, "img/2024/": 100}, prefixesOf(append(many("user:%d:name"), many("img/2024/%d.jpg")...)...))
	require.Equal(t, map[string]int{"user": 100}, prefixesOf(many("user%06d")...))
	require.Equal(t, map[string]int{"": 100}, prefixesOf(many("%d-uuid")...), "the keys have no common structure")
	require.Equal(t, map[string]int{"tenant1/": 100, "tenant2/": 100}, prefixesOf(append(many("tenant1/%d"), many("tenant2/%d")...)...))
	require.Equal(t, map[string]int{"A\x00\x00": 100}, prefixesOf(many("A\x00\x00%d")...))
	hot := many("user:%d")
	for range 100 {
		hot = append(hot, "config/main")
	}
	require.Equal(t, map[string]int{"user:": 100, "config/main": 100}, prefixesOf(hot...), "one key has half of the load")
	require.Equal(t, map[string]int{"user:": 3}, prefixesOf("user:1", "user:2", "user:3"))
	require.Equal(t, map[string]int{"": 1}, prefixesOf(""))
	require.Empty(t, prefixesOf())
}

// Each key gets one of its own prefixes.
func FuzzPrefixes(f *testing.F) {
	f.Add("user:1\nuser:2\nimg/1.jpg\n\n\x00\xff")
	f.Fuzz(func(t *testing.T, text string) {
		n := 0
		for prefix, keys := range prefixesOf(strings.Split(text, "\n")...) {
			require.LessOrEqual(t, len(prefix), len(text))
			n += keys
		}
		require.Equal(t, strings.Count(text, "\n")+1, n)
	})
}
