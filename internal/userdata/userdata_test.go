package userdata

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/test/testkit/anykey"
	"github.com/shoal-kv/shoal/tuple"
)

func TestTheTypesAreHiddenWhateverTheWordsAroundThem(t *testing.T) {
	key := Key("a\"\\\xff›\n")
	for _, tc := range []struct {
		verb          string
		value         any
		shown, hidden string
	}{
		{"%v", key, "key 61225CFFE280BA0A", "key ?"},
		{"%s", key, "key 61225CFFE280BA0A", "key ?"},
		{"%x", key, "key 61225CFFE280BA0A", "key ?"},
		{"%.2v", key, "key 6122", "key ?"},
		{"%q", key, `key "a\"\\\xff›\n"`, `key "?"`},
		{"%.1q", key, `key "a…"`, `key "?"`},
		{"%q", Key(tuple.Pack(`it's key "a"`, "b:", 1)), `key '\("it\x27s key \"a\"","b:",1)'`, `key '?'`},
		{"%.5q", Key(tuple.Pack("a", "secret")), `key '\("a")\x02s…'`, `key '?'`},
		{"%v", Range([]byte("a"), nil), "[61, )", "[?)"},
	} {
		require.Equal(t, tc.shown, fmt.Sprintf(tc.verb, tc.value))
		line := func(text string) []byte { return []byte(strconv.Quote("unheard-of " + text + " in region 3132")) }
		require.Equal(t, string(line(tc.hidden)), string(Hide(line(tc.shown))))
	}
}

func TestEachQuotedKeyIsHidden(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := Key(anykey.Key().Draw(t, "key"))
		hidden := Hide([]byte(inLine(fmt.Sprintf("%q and %.9q differ", key, key))))
		require.Regexp(t, `^\[error="key (\\"\?\\"|'\?') and key (\\"\?\\"|'\?') differ"\] \[next="field"\]$`, string(hidden))
	})
}

// inLine returns a text as a field in a line of a log.
func inLine(text string) string { return "[error=" + strconv.Quote(text) + `] [next="field"]` }

func requireHidden(t *testing.T, cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		assert.Equal(t, inLine(want), string(Hide([]byte(inLine(text)))))
	}
}

func TestAKeyThatIsCutOffIsHidden(t *testing.T) {
	requireHidden(t, map[string]string{
		`locked:<primary_lock:"secr`: `locked:<primary_lock:"?`,
		`key '\("a","secr`:           `key '?`,
		`key "secr\`:                 `key "?`,
		`key "secr\"et`:              `key "?`,
	})
}

func TestAKeyWithEscapesOfJSONIsHidden(t *testing.T) {
	require.Equal(t, `"key \"?\" is"`, string(Hide([]byte(`"key \"a\u003csecret\" is"`))))
}

func TestKeysThatAreNotHexadecimalAreHidden(t *testing.T) {
	const must = " must be hexadecimal digits: encoding/hex: invalid byte: "
	for _, name := range []string{"key", "end_key", "startKey", "keys", "split_keys", "hex"} {
		requireHidden(t, map[string]string{name + ` "secret"` + must + `U+0073 's'`: name + ` "?"` + must + "?"})
	}
}

func TestTheFormsOfEarlierReleasesAreHidden(t *testing.T) {
	requireHidden(t, map[string]string{
		"key 6162 does not come after 6163":     "key ? does not come after ?",
		"write go on at 7a61, not at 7a62":      "write go on at ?, not at ?",
		"write end at 7a61, not at 7a62":        "write end at ?, not at ?",
		"op 12 with value 6162 among deletions": "op 12 with value ? among deletions",
	})
}

func TestAMarkedKeyHasNoMarkers(t *testing.T) {
	for text, want := range map[string]string{
		`key "a›b‹c" and key 61`:   `key "‹a\u203ab\u2039c›" and key ‹61›`,
		`key "the key 61, secret"`: `key "‹the key 61, secret›"`,
	} {
		assert.Equal(t, inLine(want), string(Mark([]byte(inLine(text)))))
	}
}

func TestCutClosesAQuote(t *testing.T) {
	for limit, want := range map[int]string{
		2: `a:`, 4: `a:"b"`, 5: `a:"b"`, 6: `a:"b\""`, 8: `a:"b\"" `, 11: `a:"b\"" c:""`, 99: `a:"b\"" c:"d"`,
	} {
		assert.Equal(t, want, Cut(`a:"b\"" c:"d"`, limit))
	}
}
