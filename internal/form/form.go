// Package form converts keys and values, which are any bytes, to text and back. Command lines, answers, JSON,
// and the files of export and import use the same forms, so that each of them can read what another one
// wrote. Keys that people read or type have a KeyForm, which also knows tuples.
package form

import (
	"encoding/base64"
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pingcap/errors"
)

// Form is one way to write bytes as text.
type Form string

const (
	// Escaped is printable text, with a backslash before escapes: \xNN is a byte, and \n, \t, \r, \\, \', \" and
	// \u00e4 mean the same as in Go and JSON. Its output contains neither line ends nor a ', so that it can
	// stand unchanged between single quotes on a command line.
	Escaped Form = "escaped"
	// Hex is two hexadecimal digits per byte.
	Hex Form = "hex"
	// Base64 is the standard alphabet with padding.
	Base64 Form = "base64"
	// Text uses the bytes of a word unchanged. Use it for reading, and for data that is known to be text: bytes
	// that cannot be printed appear as \xNN, which Text does not read back.
	Text Form = "text"
)

// Names are the possible values of a flag that takes a form.
var Names = []string{string(Escaped), string(Hex), string(Base64), string(Text)}

// String implements pflag.Value, as do Set and Type.
func (f *Form) String() string { return string(*f) }

// Set refuses unknown forms.
func (f *Form) Set(name string) error {
	switch Form(name) {
	case Escaped, Hex, Base64, Text:
		*f = Form(name)
		return nil
	}
	return notOneOf(Names)
}

func notOneOf(names []string) error {
	return errors.New("it must be " + strings.Join(names[:len(names)-1], ", ") + " or " + names[len(names)-1])
}

// Type is the name of the flag's value in help texts.
func (f *Form) Type() string { return "form" }

// Parse reads a word in this form.
func (f Form) Parse(word string) ([]byte, error) {
	switch f {
	case Hex:
		if len(word)%2 != 0 {
			return nil, errors.Errorf("%q is not hexadecimal: every byte has two digits", Shorten(word))
		}
		b, err := hex.DecodeString(word)
		if err != nil {
			return nil, errors.Errorf("%q is not hexadecimal: the digits are 0-9 and a-f", Shorten(word))
		}
		return b, nil
	case Base64:
		b, err := base64.StdEncoding.Strict().DecodeString(word)
		if err != nil {
			return nil, errors.Errorf("%q is not base64: %v", Shorten(word), err)
		}
		return b, nil
	case Text:
		return []byte(word), nil
	default:
		return unescape(word)
	}
}

// Show formats bytes for messages and tables. Parse reads the result back, unless the form is Text.
func (f Form) Show(b []byte) string {
	switch f {
	case Hex:
		return strings.ToUpper(hex.EncodeToString(b))
	case Base64:
		return base64.StdEncoding.EncodeToString(b)
	default:
		return escape(b, f == Escaped)
	}
}

// Encode formats bytes for programs; Parse reads the result back in every form. Text that is not valid UTF-8
// is an error, because JSON or CSV would change it.
func (f Form) Encode(b []byte) (string, error) {
	if f != Text {
		return f.Show(b), nil
	}
	if !utf8.Valid(b) {
		return "", errors.Errorf("%q is not UTF-8 and cannot be written as text; choose escaped, hex or base64",
			Shorten(string(b)))
	}
	return string(b), nil
}

// escape replaces bytes that cannot be printed by escapes. If invertible is true, it also escapes characters
// that would look like an escape or end a quoted word.
func escape(b []byte, invertible bool) string {
	var out strings.Builder
	out.Grow(len(b))
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		switch plain := plainPrefix(b); {
		case plain > 0:
			n = plain
			out.Write(b[:n])
		case invertible && strings.ContainsRune("\\\n\t\r", r):
			out.WriteString(map[rune]string{'\\': `\\`, '\n': `\n`, '\t': `\t`, '\r': `\r`}[r])
		case (r == utf8.RuneError && n == 1) || !unicode.IsPrint(r) || (invertible && r == '\''):
			for _, c := range b[:n] {
				out.WriteString(`\x` + hex.EncodeToString([]byte{c}))
			}
		default:
			out.Write(b[:n])
		}
		b = b[n:]
	}
	return out.String()
}

// plainPrefix returns the number of leading ASCII characters that no form escapes. Exports consist mostly of
// such characters, and copy them in one piece.
func plainPrefix(b []byte) int {
	for i, c := range b {
		if c < ' ' || c > '~' || c == '\\' || c == '\'' {
			return i
		}
	}
	return len(b)
}
