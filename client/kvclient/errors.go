package kvclient

import (
	stderrors "errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/errtext"
)

// Code is the kind of an error. After each code except Undetermined, the request has changed no key.
type Code string

// The codes. docs/use/http.md describes them.
const (
	Invalid         Code = "invalid"
	Unsupported     Code = "unsupported"
	WrongMethod     Code = "wrong_method"
	TooLarge        Code = "too_large"
	Unauthenticated Code = "unauthenticated"
	Denied          Code = "denied"
	NotFound        Code = "not_found"
	Conflict        Code = "conflict"
	NotInteger      Code = "not_integer"
	Overflow        Code = "overflow"
	CheckFailed     Code = "check_failed"
	TooOld          Code = "too_old"
	KeyReused       Code = "key_reused"
	Full            Code = "full"
	Busy            Code = "busy"
	Unavailable     Code = "unavailable"
	Undetermined    Code = "undetermined"
)

// Error is the type of all errors of this package. Its JSON is the gateway's answer.
type Error struct {
	Text string `json:"error"`
	Code Code   `json:"code"`
	// Failed is set for CheckFailed.
	Failed []Failure `json:"failed,omitempty"`
}

func (e *Error) Error() string { return e.Text }

// Failure is a check that does not hold.
type Failure struct {
	// Index is the position of the check in the request.
	Index int `json:"index"`
	// Version is the present version of its key; nil if the key is absent.
	Version *string `json:"version"`
	// Value is its present value in the form Encoding, if Request.ShowValues asks for it and it is small.
	Value    string    `json:"value,omitempty"`
	Encoding form.Form `json:"encoding,omitempty"`
}

// Errorf returns an error with a code.
func Errorf(code Code, format string, args ...any) error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// AsError returns the Error in an error that is not nil. An error of another package counts as Unavailable.
func AsError(err error) *Error {
	if e, ok := stderrors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Code: Unavailable, Text: err.Error()}
}

// CodeOf returns the code of an error; "" for nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	return AsError(err).Code
}

var disabledText = regexp.MustCompile(`keyspace \\?"[^"]*" is disabled`)

// IsDisabled reports whether an error that is not nil is a store's refusal of a disabled keyspace.
func IsDisabled(err error) bool { return disabledText.MatchString(err.Error()) }

// knownTexts recognize the stores' errors, which reach the client only as text.
var knownTexts = []struct {
	code Code
	text *regexp.Regexp
}{
	{TooLarge, regexp.MustCompile(`max [a-z ]+ exceeded, size: `)},
	{Full, regexp.MustCompile(`keyspace \\?"[^"]*" is full: `)},
	{Busy, regexp.MustCompile(`keyspace \\?"[^"]*" is above its limit of `)},
	{TooOld, regexp.MustCompile(errtext.GCTooEarly)},
	{Invalid, regexp.MustCompile(`Key mode mismatched with the request mode|keyspace does not exist`)},
	{Denied, regexp.MustCompile(`permission denied: `)},
	{Denied, disabledText},
	{Unsupported, regexp.MustCompile(`Api version in request does not match|a cluster holds one kind|` +
		`does not serve transactions|` + errtext.TTLNotEnabled)},
}

// codeOfText returns the code for the text of an error. An unknown error counts as temporary.
func codeOfText(text string) Code {
	for _, known := range knownTexts {
		if known.text.MatchString(text) {
			return known.code
		}
	}
	return Unavailable
}

// classify gives a code to an error of TiKV's client. It returns other errors, and nil, unchanged.
func classify(err error) error {
	if _, ok := stderrors.AsType[*Error](err); ok || err == nil {
		return err
	}
	return Errorf(codeOfText(err.Error()), "%s", strings.TrimPrefix(err.Error(), "tikv aborts txn: "))
}
