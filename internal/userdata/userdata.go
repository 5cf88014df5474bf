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
)

// Key is a user's key, or a stored key that contains one.
type Key []byte

// Format implements fmt.Formatter. The verb %q prints `key "ab"`, and all others print `key 6162`. A
// precision limits the number of bytes.
func (k Key) Format(s fmt.State, verb rune) {
	if verb != 'q' {
		verb = 'X'
	}
	_, _ = fmt.Fprintf(s, "key "+fmt.FormatString(s, verb), []byte(k)) // a State does not fail
}

// String is for zap.Stringer.
func (k Key) String() string { return fmt.Sprint(k) }

// Range returns a range of keys, which prints as `[61, 7A)`.
func Range(start, end []byte) fmt.Stringer { return keyRange{start, end} }

type keyRange struct{ start, end []byte }

func (r keyRange) String() string { return fmt.Sprintf("[%X, %X)", r.start, r.end) }

// Each pattern has three groups: the text before the data, the data, and the text after it. In a line of a
// log, quotes are escaped.
var (
	hexKey   = regexp.MustCompile(`(\bkey )([0-9A-Fa-f]{2,})()\b`)
	hexRange = regexp.MustCompile(`(\[)([0-9A-Fa-f]*, [0-9A-Fa-f]*)(\))`)
	// quotedKey also matches the bytes in a message of protobuf.
	quotedKey = regexp.MustCompile(`((?:key |\w:)\\")((?:[^\\]|\\\\(?:\\["\\]|[^\\]))*)(\\")`)
	// ruleName matches the names that `ctl placement replicas` makes of keys.
	ruleName = regexp.MustCompile(`((?:^|[^-\w])replicas-)([\w.]*-[\w.]*)()`)

	// Released matches the keys in those errors that clients already receive in another form. These texts must
	// not change, and a new message must not imitate them.
	Released = regexp.MustCompile(`(\b(?:key:|(?:start|end)_key|keys, the first|be split at|range \w+ (?:begins|ends) at|` +
		`before (?:its start|the end)|malformed [a-z' ]+) )([0-9A-Fa-f]{2,})()\b`)

	patterns = []*regexp.Regexp{hexKey, Released, hexRange, quotedKey, ruleName}
)

// Hide replaces the keys in a line of a log by question marks.
func Hide(line []byte) []byte { return replace(line, "${1}?${3}") }

// Mark puts the keys in a line of a log between ‹ and ›.
func Mark(line []byte) []byte { return replace(line, "${1}‹${2}›${3}") }

func replace(line []byte, template string) []byte {
	for _, p := range patterns {
		line = p.ReplaceAll(line, []byte(template))
	}
	return line
}
