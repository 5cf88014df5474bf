package form

import (
	"bytes"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pingcap/errors"
)

// CheckJSON returns an error for a text in which encoding/json would silently replace something by U+FFFD. A
// key would then be another one than its sender has meant.
func CheckJSON(text []byte) error {
	if !utf8.Valid(text) {
		return errors.New(`it is not UTF-8, as JSON must be; write other bytes with "encoding":"escaped", hex or base64`)
	}
	escaped := func(b []byte) rune { // the code of a \u escape at the beginning, or 0
		if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
			return 0
		}
		code, _ := strconv.ParseUint(string(b[2:6]), 16, 16) // the decoder reports other digits
		return rune(code)
	}
	for rest := text; ; rest = rest[min(2, len(rest)):] {
		i := bytes.IndexByte(rest, '\\')
		if i < 0 {
			return nil
		}
		if rest = rest[i:]; utf16.IsSurrogate(escaped(rest)) {
			if utf16.DecodeRune(escaped(rest), escaped(rest[6:])) == utf8.RuneError {
				return errors.New(`it has half of a \u pair, which is no character`)
			}
			rest = rest[6:]
		}
	}
}
