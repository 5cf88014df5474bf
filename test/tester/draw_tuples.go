package tester

import (
	"math"
	"math/big"

	"github.com/shoal-kv/shoal/tuple"
)

// tupleTable is the first element of each key that is a tuple.
const tupleTable = "t"

// tupleGroups are the second elements. The bytes of some are a prefix of those of others.
var tupleGroups = []any{"a", "a\x00", nil, []any{}, []any{nil}}

func (g *generator) tupleKey() Key {
	key := tuple.Pack(tupleTable, pick(g, tupleGroups...))
	return Key(append(key, tuple.Pack(g.elements()...)...))
}

// tupleSpan draws the range of the table, or that of one of its groups.
func (g *generator) tupleSpan() Span {
	r := pick(g, tuple.Range(tupleTable), tuple.Range(tupleTable, pick(g, tupleGroups...)))
	return Span{Key(r.Start), Key(r.End)}
}

func (g *generator) elements() []any {
	elements := make([]any, g.IntN(4))
	for i := range elements {
		elements[i] = g.element()
	}
	return elements
}

func (g *generator) element() any {
	switch g.IntN(6) {
	case 0:
		return g.elements()
	case 1:
		return pick[any](g, "", "\x00", "é/😀", []byte{}, []byte{0, 0xff}, []byte{0xff})
	case 2: // beside a limit of the format, or of a language's integers
		n := new(big.Int).Lsh(big.NewInt(pick[int64](g, -1, 1)), pick[uint](g, 0, 8, 53, 63, 64))
		return n.Add(n, big.NewInt(int64(g.near(0))))
	case 3:
		return pick[any](g, g.NormFloat64(), float32(g.NormFloat64()), 2.0, math.Copysign(0, -1), math.Inf(1))
	}
	return pick[any](g, nil, false, true, [16]byte{15: 0xff}, g.IntN(20))
}
