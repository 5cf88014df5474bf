package form

import (
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"
	"unicode"
	"uuid"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/test/testkit/anykey"
	"github.com/shoal-kv/shoal/tuple"
)

func packed(elements ...any) string { return string(tuple.Pack(elements...)) }

func TestHowKeysAreShown(t *testing.T) {
	const id = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"
	huge := new(big.Int).Lsh(big.NewInt(1), 70)
	for shown, key := range map[string]string{
		"größe/1 a":                           "größe/1 a",
		"&":                                   "&", // also (false)
		`\x20a \x20b\x20`:                     " a  b ",
		`\x2d-all`:                            "--all",
		`\x28"a",1)`:                          `("a",1)`,
		`a\u2026`:                             "a…",
		`\x00\x00\x15A`:                       "\x00\x00\x15A",
		`\x15Abc`:                             "\x15Abc",
		`\x16\x00A`:                           "\x16\x00A", // 65 in two bytes
		`\("order",65)`:                       packed("order", 65),
		`\("it\x27s \"ö\"",b"\x00")`:          packed(`it's "ö"`, []byte{0}),
		`\(-1,1180591620717411303424)`:        packed(-1, huge),
		`\(1.0,-0.0,1e+30,NaN,float32(-Inf))`: packed(1.0, math.Copysign(0, -1), 1e30, math.NaN(), float32(math.Inf(-1))),
		`\(true,nil,(),(1,(nil)))`:            packed(true, nil, []any{}, []any{1, []any{nil}}),
		`\(uuid(` + id + `))`:                 packed(uuid.MustParse(id)),
		`\("t","acme")\xff`:                   string(tuple.Range("t", "acme").End),
		`\("t")\x02ac`:                        packed("t", "acme")[:6],
		`x\x00\x00\x01\("t")`:                 "x\x00\x00\x01" + packed("t"),
	} {
		require.Equal(t, shown, Auto.Show([]byte(key)))
		requireReadBack(t, []byte(key))
	}
	for shown, key := range map[string]string{`("t",1)`: packed("t", 1), "(false)": "&", "(nil)": "\x00", "a": "a"} {
		require.Equal(t, shown, Tuple.Show([]byte(key)))
	}
	require.Equal(t, `\x02t\x00`, KeyForm(Escaped).Show(tuple.Pack("t")))
}

func TestTuplesAsPeopleTypeThem(t *testing.T) {
	for word, key := range map[string]string{
		`( "t", 'acme' , +7 )`: packed("t", "acme", 7),
		`(null,b'\xff',1e3)`:   packed(nil, []byte{0xff}, 1000.0),
		`app/\("a")\(1)`:       "app/" + packed("a", 1),
	} {
		got, err := Tuple.Parse(word)
		require.NoError(t, err)
		require.Equal(t, key, string(got))
	}
	for word, want := range map[string]string{
		`order`:                              "is no tuple",
		`()`:                                 "it has no element",
		`(acme)`:                             `expected "text", b"bytes", a number`,
		`("a",,1)`:                           "or a tuple at ',1)'",
		`("tenant",)`:                        "or a tuple at ')'",
		`(1_000)`:                            "a number",
		`(uuid(1))`:                          "a number",
		`("a" 1)`:                            "expected a comma or ) at '1)'",
		`("a"`:                               "expected a comma or ) at its end",
		`("a`:                                `expected a closing "`,
		`("\q")`:                             "expected an escape",
		`("a"))`:                             "expected the end",
		"(" + strings.Repeat("9", 615) + ")": "a number",
		strings.Repeat("(", 1<<20):           "more than 32 tuples are nested",
	} {
		_, err := Tuple.Parse(word)
		require.ErrorContains(t, err, want)
	}
}

func TestATupleAsPrefixSelectsWholeElements(t *testing.T) {
	for word, want := range map[string][]bool{
		`\("t","acme")`:         {true, true, false, false},
		`\x02t\x00\x02acme\x00`: {true, true, true, false},
		`\("t")\x02acme`:        {true, true, true, true},
	} {
		r, err := Auto.ParsePrefix(word)
		require.NoError(t, err)
		require.Equal(t, word, ShowPrefix(r))
		for i, key := range [][]any{{"t", "acme"}, {"t", "acme", 1}, {"t", "acme\x00b"}, {"t", "acme2"}} {
			require.Equal(t, want[i], r.Contains(tuple.Pack(key...)), "%s, %q", word, key)
		}
	}
}

func TestDoubts(t *testing.T) {
	require.Contains(t, Auto.Doubt(`("t", "acme")`), `the tuple is written '\("t","acme")'`)
	require.Contains(t, Auto.Doubt("user/…/name"), "too long to show")
	require.Contains(t, KeyForm(Text).Doubt(`\("t")`), "no tuple in the form text")
	require.Empty(t, Auto.Doubt("(draft)"))
	require.Empty(t, Tuple.Doubt(`("t")`))
}

func requireReadBack(t require.TestingT, key []byte) {
	shown := Auto.Show(key)
	again, err := Auto.Parse(shown)
	require.NoError(t, err)
	require.Equal(t, string(key), string(again), shown)
	require.Empty(t, Auto.Doubt(shown))
	require.NotRegexp(t, `^[- ]| $|  |'`, shown)
	require.False(t, strings.ContainsFunc(shown, func(r rune) bool { return !unicode.IsPrint(r) }), shown)

	forced := Tuple.Show(key)
	if again, err = Tuple.Parse(forced); err != nil {
		require.Equal(t, shown, forced, "only a key that is no tuple is refused")
	} else {
		require.Equal(t, string(key), string(again), forced)
	}
}

func TestEachKeyIsReadBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { requireReadBack(t, anykey.Key().Draw(t, "key")) })
	for _, depth := range []int{deepestTuple - 1, deepestTuple, 10_000} {
		requireReadBack(t, slices.Concat(slices.Repeat([]byte{5}, depth), make([]byte, depth)))
	}
}

// A word that has a meaning without tuples keeps it, so no script selects other keys than its author meant.
func FuzzKey(f *testing.F) {
	for _, word := range []string{`("a",1)`, `\("a",(1.5,nil))\xff`, `\\(1)`, `app/\(1)`, `\(false)`, `a\x00`, packed("a", 1), "\x21\xff"} {
		f.Add(word)
	}
	f.Fuzz(func(t *testing.T, word string) {
		requireReadBack(t, []byte(word))
		key, err := Auto.Parse(word)
		if plain, refused := Escaped.Parse(word); refused == nil {
			require.NoError(t, err)
			require.Equal(t, plain, key)
		}
		requireReadBack(t, key)
		if r, err := Auto.ParsePrefix(word); err == nil {
			same, err := Auto.ParsePrefix(ShowPrefix(r))
			require.NoError(t, err)
			require.Equal(t, r, same)
		}
	})
}
