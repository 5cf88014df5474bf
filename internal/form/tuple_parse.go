package form

import (
	"math/big"
	"strconv"
	"strings"
	"uuid"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/tuple"
)

const (
	// tupleEscape begins a tuple in a key.
	tupleEscape = `\(`
	// deepestTuple limits the nesting of tuples, and with it the parser's stack.
	deepestTuple = 32
	// An integer in a tuple has at most 255 bytes, which are 615 digits.
	integerBits, integerDigits = 8 * 255, 615
)

// parseKey reads escaped text in which \(…) stands for the key of a tuple.
func parseKey(word string) (key []byte, endsWithTuple bool, err error) {
	key = make([]byte, 0, len(word))
	for rest := word; rest != ""; {
		if rest, endsWithTuple = strings.CutPrefix(rest, tupleEscape); !endsWithTuple {
			if key, rest, err = appendUnescaped(key, rest); err != nil {
				return nil, false, unknownEscape(word, rest)
			}
			continue
		}
		p := tupleParser{rest}
		elements, err := p.elements(1)
		switch {
		case err != nil:
		case len(elements) == 0: // as a prefix, it would select all keys
			err = errors.New("it has no element")
		case p.rest != "" && p.rest[0] != '\\':
			err = p.expected(`the end, or an escape such as \xff,`)
		}
		if err != nil {
			return nil, false, errors.Errorf("'%s' has a malformed tuple: %v", Printable(Shorten(word)), err)
		}
		key, rest = append(key, tuple.Pack(elements...)...), p.rest
	}
	return key, endsWithTuple, nil
}

// tupleParser reads what showTuple writes. It also accepts spaces between elements, strings in single
// quotes, and null. It refuses a comma after the last element: with an empty variable, the prefix
// \("tenant",$ID) would select all tenants.
type tupleParser struct{ rest string }

func (p *tupleParser) expected(what string) error {
	if p.rest == "" {
		return errors.Errorf("expected %s at its end", what)
	}
	return errors.Errorf("expected %s at '%s'", what, Printable(Shorten(p.rest)))
}

// skip skips spaces. It then skips a token, and reports whether the token was there.
func (p *tupleParser) skip(token string) (found bool) {
	p.rest, found = strings.CutPrefix(strings.TrimLeft(p.rest, " "), token)
	return found
}

// elements reads a tuple after its opening parenthesis.
func (p *tupleParser) elements(depth int) ([]any, error) {
	if depth > deepestTuple {
		return nil, errors.Errorf("more than %d tuples are nested", deepestTuple)
	}
	elements := []any{}
	for !p.skip(")") {
		if len(elements) > 0 && !p.skip(",") {
			return nil, p.expected("a comma or )")
		}
		e, err := p.element(depth)
		if err != nil {
			return nil, err
		}
		elements = append(elements, e)
	}
	return elements, nil
}

func (p *tupleParser) element(depth int) (any, error) {
	if p.skip("(") {
		return p.elements(depth + 1)
	}
	for _, quote := range []string{`"`, `'`} {
		if p.skip("b" + quote) {
			return p.quoted(quote)
		}
		if p.skip(quote) {
			b, err := p.quoted(quote)
			return string(b), err
		}
	}
	// A word ends before a separator, or with the parenthesis of uuid(…) or float32(…).
	end := strings.IndexAny(p.rest, " ,()")
	if end < 0 {
		end = len(p.rest)
	}
	if strings.HasPrefix(p.rest[end:], "(") {
		end = strings.IndexByte(p.rest, ')') + 1
	}
	e, ok := parseScalar(p.rest[:end])
	if !ok {
		return nil, p.expected(`"text", b"bytes", a number, true, false, nil, uuid(…), float32(…) or a tuple`)
	}
	p.rest = p.rest[end:]
	return e, nil
}

// quoted reads a string after its opening quote.
func (p *tupleParser) quoted(quote string) (b []byte, err error) {
	for b = []byte{}; !strings.HasPrefix(p.rest, quote); {
		if p.rest == "" {
			return nil, p.expected("a closing " + quote)
		}
		if b, p.rest, err = appendUnescaped(b, p.rest); err != nil {
			return nil, p.expected(`an escape such as \xNN or \\`)
		}
	}
	p.rest = p.rest[len(quote):]
	return b, nil
}

func parseScalar(word string) (element any, ok bool) {
	name, argument, _ := strings.Cut(strings.TrimSuffix(word, ")"), "(")
	switch {
	case word == "nil" || word == "null":
		return nil, true
	case word == "true" || word == "false":
		return word == "true", true
	case name == "uuid":
		id, err := uuid.Parse(argument)
		return [16]byte(id), err == nil
	case name == "float32":
		f, err := strconv.ParseFloat(argument, 32)
		return float32(f), err == nil
	case isInteger(word):
		if len(word) > len("-")+integerDigits {
			return nil, false
		}
		n, ok := new(big.Int).SetString(word, 10)
		return n, ok && n.BitLen() <= integerBits
	}
	// ParseFloat would read 1_000 as a float, which is another key than the integer.
	f, err := strconv.ParseFloat(word, 64)
	return f, err == nil && !strings.Contains(word, "_")
}

// isInteger reports whether a word has only digits and signs.
func isInteger(word string) bool { return strings.Trim(word, "+-0123456789") == "" }
