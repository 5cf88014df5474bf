package form

import (
	"bytes"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// KeyForm is one way to write keys for people: Auto, Tuple, or any Form. Commands, the dashboard and errors
// print a key with Auto.Show, and read it with Auto.Parse:
//
//	größe/42                  text
//	\("order","acme",65)      a key of package tuple
//	\("order","acme")\xff     a tuple and more bytes, here the end of its range
//	a\x00\xff                 other bytes
//
// A tuple is one more escape of the form Escaped. The obvious notation has no backslash, but (1,2) is also a
// key of five characters, and a script that deletes this key must not delete another one. Escaped refuses \(,
// so no word has two meanings.
//
// Programs get keys in a Form, which has no tuples: see Plain.
type KeyForm string

const (
	// Auto shows text as text, a tuple as a tuple, and other bytes escaped.
	Auto KeyForm = "auto"
	// Tuple omits the backslash before a tuple. It shows each key as a tuple that can be one, and reads only
	// words with a tuple.
	Tuple KeyForm = "tuple"
)

// KeyNames are the possible values of a flag that takes a KeyForm.
var KeyNames = append([]string{string(Auto), string(Tuple)}, Names...)

// String implements pflag.Value, as do Set and Type.
func (f *KeyForm) String() string { return string(*f) }

// Set refuses unknown forms.
func (f *KeyForm) Set(name string) error {
	if !slices.Contains(KeyNames, name) {
		return notOneOf(KeyNames)
	}
	*f = KeyForm(name)
	return nil
}

// Type is the name of the flag's value in help texts.
func (f *KeyForm) Type() string { return "form" }

// Plain returns the form of values, and of keys in JSON.
func (f KeyForm) Plain() Form {
	if f == Auto || f == Tuple {
		return Escaped
	}
	return Form(f)
}

// Show formats a key. With Auto, the result is one line that Parse reads back, also after a table or a web
// page has shown it and a shell has got it between single quotes. So it has no ', no dash at its beginning,
// and no space at an end or after another space.
func (f KeyForm) Show(key []byte) string {
	if f != Auto && f != Tuple {
		return Form(f).Show(key)
	}
	if f == Tuple {
		if text, rest := showTuple(key); text != "" && len(rest) == 0 {
			return text
		}
	}
	if !isText(key) {
		head := key[:keyspacePrefixLength(key)]
		if text := showLikelyTuple(key[len(head):]); text != "" {
			return showText(head) + text
		}
	}
	// A dash would begin a flag, and a parenthesis would look like a tuple.
	if len(key) > 0 && (key[0] == '-' || key[0] == '(') {
		return showEscapedFirst(key)
	}
	return showText(key)
}

// Quote formats a key for a sentence, as Auto does, between double quotes. A tuple has such quotes itself,
// and gets single ones.
func Quote(key []byte) string {
	text := Auto.Show(key)
	if strings.Contains(text, tupleEscape) {
		return "'" + text + "'"
	}
	return `"` + strings.ReplaceAll(text, `"`, `\"`) + `"`
}

// Parse reads a key. Auto and Escaped read the same words.
func (f KeyForm) Parse(word string) ([]byte, error) {
	key, _, err := f.parse(word)
	return key, err
}

// ParsePrefix returns the range of the keys that begin with a word; its Start is the word's key. A word that
// ends with a tuple selects whole elements: \("a") does not select \("a\x00b"), although the bytes of that
// key begin with those of \("a").
func (f KeyForm) ParsePrefix(word string) (keyrange.Range, error) {
	key, endsWithTuple, err := f.parse(word)
	if endsWithTuple {
		return keyrange.Range{Start: key, End: append(slices.Clip(key), tupleEnd)}, err
	}
	return keyrange.Prefix(key), err
}

// ShowPrefix returns a word for a range that ParsePrefix has returned. Auto reads it as the same range.
func ShowPrefix(r keyrange.Range) string {
	word := Auto.Show(r.Start)
	if same, _ := Auto.ParsePrefix(word); bytes.Equal(same.End, r.End) { // Auto reads what it shows
		return word
	}
	if len(r.End) > len(r.Start) { // the word has ended with a tuple
		for at := range r.Start {
			if text, rest := showTuple(r.Start[at:]); len(rest) == 0 {
				return showEscapedFirst(r.Start[:at]) + `\` + text
			}
		}
	}
	return showEscapedFirst(r.Start)
}

func (f KeyForm) parse(word string) (key []byte, endsWithTuple bool, err error) {
	switch {
	case f.Plain() != Escaped:
		key, err = Form(f).Parse(word)
		return key, false, err
	case f == Tuple && strings.HasPrefix(word, "("):
		return parseKey(`\` + word)
	case f == Tuple && word != "" && !strings.Contains(word, tupleEscape):
		return nil, false, errors.Errorf(`%q is no tuple, such as ("order",65)`, Shorten(word))
	}
	return parseKey(word)
}

// Doubt returns a warning if this form reads a word as another key than its writer probably means, and else
// "". Auto.Show prints no such word.
func (f KeyForm) Doubt(word string) string {
	if f.Plain() == Escaped && strings.Contains(word, Ellipsis) {
		return "has an ellipsis, which stands for a part of a key that was too long to show"
	}
	if f == Tuple || !strings.HasPrefix(word, "(") && (f.Plain() != Text || !strings.HasPrefix(word, tupleEscape)) {
		return ""
	}
	key, err := Tuple.Parse(word)
	switch {
	case err != nil:
		return ""
	case f.Plain() == Text:
		return "is no tuple in the form text, which has no escapes"
	}
	return `is read as text; the tuple is written '\` + strings.TrimPrefix(Tuple.Show(key), `\`) + "'"
}

// Ellipsis marks a key that is not shown whole. Auto.Show escapes it within a key.
const Ellipsis = "…"

// isText reports whether a key is UTF-8 without control characters other than white space. Such a key can be
// a tuple by accident: "&" is (false).
func isText(key []byte) bool {
	return utf8.Valid(key) &&
		!bytes.ContainsFunc(key, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}

// keyspacePrefixLength returns the length of the prefix that a keyspace's keys have in boundaries of regions,
// or 0. A wrong guess makes a key less readable, but does not change it.
func keyspacePrefixLength(key []byte) int {
	if len(key) > 4 && (key[0] == 'r' || key[0] == 'x') && key[1] == 0 {
		return 4
	}
	return 0
}

// showLikelyTuple formats a key that was probably made as a tuple, and returns "" for any other key. Many
// bytes are tuples by accident, such as the zeros with which a big-endian number begins. So a tuple must not
// begin with nil, and must begin with a string if other bytes follow it.
func showLikelyTuple(key []byte) string {
	const nilCode, stringCode = 0x00, 0x02
	if len(key) == 0 || key[0] == nilCode {
		return ""
	}
	text, rest := showTuple(key)
	if last := len(key) - 1; len(rest) > 0 && key[last] == tupleEnd {
		// After a string, this byte would continue the string.
		if before, more := showTuple(key[:last]); before != "" && len(more) == 0 {
			text, rest = before, key[last:]
		}
	}
	if text == "" || len(rest) > 0 && key[0] != stringCode {
		return ""
	}
	return `\` + text + showEscapedFirst(rest)
}

var lookalikes = strings.NewReplacer("  ", ` \x20`, Ellipsis, `\u2026`)

// showText is Escaped.Show, and also escapes what a reader would overlook or misread.
func showText(b []byte) string {
	text := lookalikes.Replace(Escaped.Show(b))
	if rest, found := strings.CutPrefix(text, " "); found {
		text = `\x20` + rest
	}
	if rest, found := strings.CutSuffix(text, " "); found {
		text = rest + `\x20`
	}
	return text
}

// showEscapedFirst is showText with an escape for the first byte.
func showEscapedFirst(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	return `\x` + strings.ToLower(Hex.Show(b[:1])) + showText(b[1:])
}
