// Package anykey (internal) generates keys that are hard to print and to read back, for property tests.
package anykey

import (
	"math"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/tuple"
)

// Key generates texts, tuples and other bytes, and keys that consist of several such parts.
func Key() *rapid.Generator[[]byte] {
	packed := rapid.Map(rapid.SliceOfN(element(2), 1, 4), func(e []any) []byte { return tuple.Pack(e...) })
	part := rapid.OneOf(packed, rapid.Map(text(), func(s string) []byte { return []byte(s) }),
		rapid.SliceOfN(rapid.Byte(), 1, 9))
	return rapid.Map(rapid.SliceOfN(part, 1, 3), func(parts [][]byte) []byte { return slices.Concat(parts...) })
}

// text generates what shells, flags, tables and the parser of keys treat specially.
func text() *rapid.Generator[string] {
	special := rapid.SampledFrom([]string{
		" ", "  ", "\t", "\n", "'", `"`, `\`, `\(`, "(", ")", ",", `("a",1)`, "-", "--all", "$HOME", "`", "!", "#", "*", "~",
		"&", "…", "│", "größe", "\u202e", "\x1b[2J", "\x00", "\xff", "x\x00\x00\x01",
	})
	return rapid.Map(rapid.SliceOfN(rapid.OneOf(special, rapid.StringN(1, 3, -1)), 1, 4),
		func(parts []string) string { return strings.Join(parts, "") })
}

func element(depth int) *rapid.Generator[any] {
	kinds := []*rapid.Generator[any]{
		text().AsAny(), rapid.Int64().AsAny(), rapid.Uint64().AsAny(), rapid.SliceOfN(rapid.Byte(), 0, 4).AsAny(),
		rapid.Map(rapid.Uint64(), math.Float64frombits).AsAny(), rapid.Float32().AsAny(), rapid.Make[[16]byte]().AsAny(),
		rapid.SampledFrom([]any{nil, true, false, "", 1.0, math.NaN(), math.Inf(-1)}),
	}
	if depth > 0 {
		kinds = append(kinds, rapid.SliceOfN(element(depth-1), 0, 3).AsAny())
	}
	return rapid.OneOf(kinds...)
}
