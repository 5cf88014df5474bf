package tuple

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// vector is an element in testdata/vectors.json, which the clients of all languages share. Its only field
// names its type.
type vector map[string]json.RawMessage

func unhex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(text)
	require.NoError(t, err)
	return b
}

func elementsOf(t *testing.T, vectors []vector) []any {
	elements := []any{}
	for _, v := range vectors {
		for kind, value := range v {
			elements = append(elements, elementOf(t, kind, value))
		}
	}
	return elements
}

func elementOf(t *testing.T, kind string, value []byte) any {
	if kind == "tuple" {
		var nested []vector
		require.NoError(t, json.Unmarshal(value, &nested))
		return elementsOf(t, nested)
	}
	var text string
	require.NoError(t, json.Unmarshal(value, &text))
	switch kind {
	case "bytes":
		return unhex(t, text)
	case "string":
		return text
	case "int":
		n, _ := new(big.Int).SetString(text, 10)
		return narrow(n)
	case "float32":
		return math.Float32frombits(binary.BigEndian.Uint32(unhex(t, text)))
	case "float64":
		return math.Float64frombits(binary.BigEndian.Uint64(unhex(t, text)))
	case "bool":
		return text == "true"
	case "uuid":
		return [16]byte(unhex(t, text))
	}
	require.Equal(t, "null", kind)
	return nil
}

func narrow(n *big.Int) any {
	switch {
	case n.IsInt64():
		return n.Int64()
	case n.IsUint64():
		return n.Uint64()
	}
	return n
}

func TestTheVectors(t *testing.T) {
	var file struct {
		Ordered []struct {
			Hex   string
			Tuple []vector
		}
		// NaNs has the keys of NaNs that other encoders make, by the key that Pack makes of them.
		NaNs      map[string][]string
		Malformed []string
	}
	text, err := os.ReadFile("testdata/vectors.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &file))
	require.NotEmpty(t, file.Ordered)
	for i, v := range file.Ordered {
		elements := elementsOf(t, v.Tuple)
		require.Equal(t, v.Hex, hex.EncodeToString(Pack(elements...)))
		unpacked, err := Unpack(unhex(t, v.Hex))
		require.NoError(t, err)
		require.Equal(t, elements, unpacked)
		require.True(t, i == 0 || file.Ordered[i-1].Hex < v.Hex)
	}
	require.NotEmpty(t, file.NaNs)
	for want, keys := range file.NaNs {
		for _, key := range keys {
			unpacked, err := Unpack(unhex(t, key))
			require.NoError(t, err)
			require.Equal(t, want, hex.EncodeToString(Pack(unpacked...)))
		}
	}
	for _, key := range file.Malformed {
		_, err := Unpack(unhex(t, key))
		require.Error(t, err, key)
	}
}

// drawTuple prefers the bytes and the numbers at which the encoding changes.
func drawTuple(rng *rand.Rand) []any {
	elements := make([]any, rng.IntN(4))
	for i := range elements {
		text := make([]byte, rng.IntN(3))
		for j := range text {
			text[j] = "\x00\x01\xff"[rng.IntN(3)]
		}
		n := new(big.Int).Lsh(big.NewInt(rng.Int64N(3)-1), 8*rng.UintN(11)+7*rng.UintN(2))
		n.Add(n, big.NewInt(rng.Int64N(3)-1))
		f := math.Ldexp(rng.NormFloat64(), rng.IntN(200)-60)
		choices := []any{nil, text, string(text), narrow(n), narrow(n), float32(f), f, f > 0, [16]byte{byte(len(text))}}
		elements[i] = choices[rng.IntN(len(choices))]
		if rng.IntN(6) == 0 {
			elements[i] = drawTuple(rng)
		}
	}
	return elements
}

var ranks = map[string]int{
	"[]uint8": 1, "string": 2, "[]interface {}": 3, "int64": 4, "uint64": 4, "*big.Int": 4, "float32": 5, "float64": 6,
	"bool": 7, "[16]uint8": 8,
}

// compare orders elements without their encoding.
func compare(a, b any) int {
	if order := cmp.Compare(ranks[fmt.Sprintf("%T", a)], ranks[fmt.Sprintf("%T", b)]); order != 0 {
		return order
	}
	switch a := a.(type) {
	case []any:
		return slices.CompareFunc(a, b.([]any), compare)
	case []byte:
		return bytes.Compare(a, b.([]byte))
	case float32:
		return cmp.Compare(a, b.(float32))
	case float64:
		return cmp.Compare(a, b.(float64))
	case int64, uint64, *big.Int:
		x, _ := new(big.Int).SetString(fmt.Sprint(a), 10)
		y, _ := new(big.Int).SetString(fmt.Sprint(b), 10)
		return x.Cmp(y)
	}
	return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b))
}

func TestKeysSortLikeTheirTuples(t *testing.T) {
	rng, tuples := rand.New(rand.NewPCG(1, 2)), make([][]any, 5000)
	for i := range tuples {
		tuples[i] = drawTuple(rng)
	}
	slices.SortFunc(tuples, func(a, b []any) int { return compare(a, b) })
	for i, b := range tuples[1:] {
		a, key := tuples[i], Pack(b...)
		require.Equal(t, compare(a, b), bytes.Compare(Pack(a...), key), "%#v, %#v", a, b)
		unpacked, err := Unpack(key)
		require.NoError(t, err)
		require.Equal(t, b, unpacked)

		head := a[:min(len(a), 1)]
		continues := len(b) > len(head) && compare(head, b[:len(head)]) == 0
		require.Equal(t, continues, keyrange.Range(Range(head...)).Contains(key), "%#v, %#v", head, b)
	}
}

func TestDefinedTypesAndMistakes(t *testing.T) {
	type (
		name string
		uuid [16]byte
	)
	require.Equal(t, Pack("a", [16]byte{1}, -3, 4, []byte("1")), Pack(name("a"), uuid{1}, int8(-3), time.April, json.RawMessage("1")))
	require.Panics(t, func() { Pack(time.Time{}) })
	require.Panics(t, func() { Pack(new(big.Int).Lsh(big.NewInt(1), 8*255)) })
	_, err := Unpack(bytes.Repeat([]byte{nestedCode}, 1<<20))
	require.ErrorContains(t, err, "too deeply")
}

func FuzzUnpack(f *testing.F) {
	f.Add(Pack("a\x00", []any{nil, -300, 1.5}, true))
	f.Fuzz(func(t *testing.T, key []byte) {
		if elements, err := Unpack(key); err == nil {
			again, err := Unpack(Pack(elements...))
			require.NoError(t, err)
			require.Equal(t, Pack(elements...), Pack(again...))
		}
	})
}
