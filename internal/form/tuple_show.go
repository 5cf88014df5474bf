package form

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"uuid"

	"github.com/shoal-kv/shoal/tuple"
)

// tupleEnd follows a tuple's key in the end of its range. No element begins with this byte.
const tupleEnd = 0xff

// showTuple formats the elements with which a key begins, and returns the bytes after them. The text is empty
// if there is no element.
func showTuple(key []byte) (text string, rest []byte) {
	var shown []string
	for rest = key; len(rest) > 0; {
		element, after, err := tuple.Cut(rest)
		// Other libraries can encode an element in other bytes, such as a NaN with a sign. Its text would name
		// another key.
		if err != nil || depthOf(element) >= deepestTuple || !bytes.Equal(tuple.Pack(element), rest[:len(rest)-len(after)]) {
			break
		}
		shown, rest = append(shown, showElement(element)), after
	}
	if len(shown) == 0 {
		return "", key
	}
	return "(" + strings.Join(shown, ",") + ")", rest
}

// depthOf returns how many tuples are nested in each other in an element.
func depthOf(element any) (depth int) {
	nested, ok := element.([]any)
	if !ok {
		return 0
	}
	for _, e := range nested {
		depth = max(depth, depthOf(e))
	}
	return depth + 1
}

func showElement(element any) string {
	switch e := element.(type) {
	case nil:
		return "nil"
	case string:
		return showQuoted([]byte(e))
	case []byte:
		return "b" + showQuoted(e)
	case float32:
		return "float32(" + showFloat(float64(e), 32) + ")"
	case float64:
		return showFloat(e, 64)
	case [16]byte:
		return "uuid(" + uuid.UUID(e).String() + ")"
	case []any:
		shown := make([]string, len(e))
		for i := range e {
			shown[i] = showElement(e[i])
		}
		return "(" + strings.Join(shown, ",") + ")"
	}
	return fmt.Sprint(element) // an integer or a boolean
}

func showQuoted(b []byte) string { return `"` + strings.ReplaceAll(showText(b), `"`, `\"`) + `"` }

// showFloat returns the shortest text that names a float, and that is no integer.
func showFloat(f float64, bits int) string {
	text := strconv.FormatFloat(f, 'g', -1, bits)
	if isInteger(text) {
		return text + ".0"
	}
	return text
}
