package ctl

import (
	"regexp"
	"strings"
)

// libraryWords matches the parts of errors with which the client library and gRPC say that they have given
// up, or wrap a store's text. The advice of explain has the same facts in a user's words.
var libraryWords = regexp.MustCompile(strings.Join([]string{
	`(\[[^\]]+\]\(\d+\) )?rpc error: code = \w+ desc = `,
	`(wait \w+ ?\w*: )?context (deadline exceeded|canceled)( while waiting for connections to become ready)?`,
	`epoch_not_match:<> ?`,
	`(?i:\b(region unavailable|tikv server timeout|tikv server busy)\b)`,
	`tikv aborts txn: `,
	`Load keyspace \S+ failed: `,
}, "|"))

var (
	// textFormat matches an error of the scheduler in the text format of protobuf.
	textFormat = regexp.MustCompile(`type:[A-Z_]+ message:"(.*)" ?`)
	// finalRefusal matches the region error with which a store refuses a request whose answer has no text.
	finalRefusal = regexp.MustCompile(`message:"(.*)" raft_entry_too_large:<> ?`)
	// gaps matches the separators around parts that were removed.
	gaps = regexp.MustCompile(`(?:: )+([:;] |$)`)
)

// plainError is an error without the words of libraries. It still wraps their errors.
type plainError struct{ error }

func (e plainError) Unwrap() error { return e.error }

func (e plainError) Error() string {
	text := e.error.Error()
	short := textFormat.ReplaceAllString(text, "$1")
	short = finalRefusal.ReplaceAllString(short, "$1")
	short = libraryWords.ReplaceAllString(short, "")
	if short == text {
		return text
	}
	if short = strings.TrimLeft(gaps.ReplaceAllString(short, "$1"), ":; "); short == "" {
		return text
	}
	return short
}
