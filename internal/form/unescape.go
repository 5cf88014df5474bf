package form

import (
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pingcap/errors"
)

// unescape reads escaped text. All bytes except a backslash stand for themselves, valid UTF-8 or not.
func unescape(word string) (b []byte, err error) {
	b = make([]byte, 0, len(word))
	for rest := word; ; {
		plain := strings.IndexByte(rest, '\\')
		if plain < 0 {
			return append(b, rest...), nil
		}
		if b, rest, err = appendUnescaped(append(b, rest[:plain]...), rest[plain:]); err != nil {
			return nil, unknownEscape(word, rest)
		}
	}
}

// appendUnescaped appends the first byte or escape of a text. After an error, rest is the whole text.
func appendUnescaped(b []byte, text string) (_ []byte, rest string, _ error) {
	switch {
	case text[0] != '\\':
		return append(b, text[0]), text[1:], nil
	case len(text) > 1 && (text[1] == '\'' || text[1] == '"'):
		return append(b, text[1]), text[2:], nil
	}
	r, multibyte, rest, err := strconv.UnquoteChar(text, 0)
	switch {
	case err != nil:
		return b, text, err
	case multibyte:
		return utf8.AppendRune(b, r), rest, nil
	}
	return append(b, byte(r)), rest, nil
}

func unknownEscape(word, rest string) error {
	return errors.Errorf(`%q has an unknown escape at %q: a byte is \xNN, a backslash \\`, Shorten(word), Shorten(rest))
}
