// Package userdata marks users' keys in messages, so that logs and bug reports can hide them.
//
// A message prints a key as a Key, and two boundaries as a Range. test/arch rejects any other byte slice in a
// message. Each type prints a form that Hide finds, whatever the words around it are.
//
// The form is ordinary text. An invisible mark would have to be removed from each answer to a client, and a
// scheduler is a client too: it would then log the errors of stores without their marks.
package userdata

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/shoal-kv/shoal/internal/form"
)

// Key is a user's key, or a stored key that contains one.
type Key []byte

// Format implements fmt.Formatter. The verb %q prints `key "ab"` or `key '\("ab",1)'`, and all others print
// `key 6162`. A precision limits the number of bytes.
func (k Key) Format(s fmt.State, verb rune) {
	if verb != 'q' {
		_, _ = fmt.Fprintf(s, "key "+fmt.FormatString(s, 'X'), []byte(k)) // a State does not fail
		return
	}
	omitted := ""
	if limit, ok := s.Precision(); ok && len(k) > limit {
		k, omitted = k[:limit], form.Ellipsis
	}
	quoted := form.Quote(k)
	_, _ = fmt.Fprint(s, "key ", quoted[:len(quoted)-1], omitted, quoted[len(quoted)-1:])
}

// String is for zap.Stringer.
func (k Key) String() string { return fmt.Sprint(k) }

// Range returns a range of keys, which prints as `[61, 7A)`.
func Range(start, end []byte) fmt.Stringer { return keyRange{start, end} }

type keyRange struct{ start, end []byte }

func (r keyRange) String() string { return fmt.Sprintf("[%X, %X)", r.start, r.end) }

// Cut returns at most limit characters of a message, and a closing quote if it ends within a quoted key. A
// log would otherwise take what follows for a part of that key.
func Cut(message string, limit int) string {
	message = fmt.Sprintf("%.*s", limit, message)
	if open := openQuote.FindStringSubmatch(message); open != nil {
		return open[1] + `"`
	}
	return message
}

// openQuote matches a text that ends within quotes. Its group omits a single backslash at the end.
var openQuote = regexp.MustCompile(`^((?:[^"]|"(?:[^"\\]|\\.)*")*"(?:[^"\\]|\\.)*)\\?$`)

// Each pattern has three groups: the text before the data, the data, and the text after it. In a line of a
// log, quotes are escaped.
var (
	hexKey   = regexp.MustCompile(`(\bkey )([0-9A-Fa-f]{2,})()\b`)
	hexRange = regexp.MustCompile(`(\[)([0-9A-Fa-f]*, [0-9A-Fa-f]*)(\))`)
	// quotedKey also matches the bytes in a message of protobuf, and the parameters of requests that are keys.
	// Its last three groups are for a tuple. A key that is cut off ends with its field or its line.
	quotedKey = regexp.MustCompile(`((?:[kK]eys? |\bhex |\w:)\\")((?:[^\\"\n]|\\\\(?:\\["\\])?|\\[^\\"\n])*)(\\"|)|` +
		`(\bkey ')((?:[^\\"'\n]|\\.)*)('|)`)
	// notHex matches the byte of a key that package hex complains about.
	notHex = regexp.MustCompile(`(invalid byte: )(U\+[0-9A-F]{4}(?: '[^']{0,6}')?)()`)
	// ruleName matches the names that `ctl placement replicas` makes of keys.
	ruleName = regexp.MustCompile(`((?:^|[^-\w])replicas-)([\w.]*-[\w.]*)()`)

	// Released matches the keys in those errors that clients already receive in another form. These texts must
	// not change, and a new message must not imitate them.
	Released = regexp.MustCompile(`(\b(?:key:|(?:start|end)_key|keys, the first|be split at|range \w+ (?:begins|ends) at|` +
		`before (?:its start|the end)|malformed [a-z' ]+) )([0-9A-Fa-f]{2,})()\b`)

	// former matches what earlier releases write. Their lines are in the log file that a process continues, and
	// their errors reach the other processes during an upgrade. A pattern that begins with fixed words is fast.
	former = []*regexp.Regexp{
		regexp.MustCompile(`(not come after )([0-9A-F]{2,})()\b`),
		regexp.MustCompile(`(with value )([0-9A-F]{2,})()\b`),
		regexp.MustCompile(`( at )([0-9a-f]{2,})(, not at )`),
		regexp.MustCompile(`(, not at )([0-9a-f]{2,})()\b`),
	}

	unquoted = append([]*regexp.Regexp{hexKey, Released, hexRange, notHex, ruleName}, former...)
)

// Hide replaces the keys in a line of a log by question marks.
func Hide(line []byte) []byte {
	return replace(line, "${1}?${3}", func(string) string { return "?" })
}

// Mark puts the keys in a line of a log between ‹ and ›. These two characters are escaped within a key.
func Mark(line []byte) []byte {
	return replace(line, "${1}‹${2}›${3}", func(key string) string { return "‹" + markers.Replace(key) + "›" })
}

var markers = strings.NewReplacer("‹", `\\u2039`, "›", `\\u203a`)

// replace replaces quoted keys by a function, and the keys between them by a template. A quoted key may
// contain any text, so the other patterns must not see it.
func replace(line []byte, template string, quoted func(key string) string) []byte {
	var out []byte
	done := 0
	for _, at := range quotedKey.FindAllSubmatchIndex(line, -1) {
		start, end := max(at[4], at[10]), max(at[5], at[11]) // a group that has not matched is at -1
		out = append(out, replaceUnquoted(line[done:start], template)...)
		out = append(out, quoted(string(line[start:end]))...)
		done = end
	}
	return append(out, replaceUnquoted(line[done:], template)...)
}

func replaceUnquoted(text []byte, template string) []byte {
	for _, p := range unquoted {
		text = p.ReplaceAll(text, []byte(template))
	}
	return text
}
