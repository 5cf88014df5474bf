package kvclient

import (
	stderrors "errors"
	"fmt"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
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
	Changed         Code = "changed"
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
	// Key is set for Changed, in the form Encoding.
	Key      string    `json:"key,omitempty"`
	Encoding form.Form `json:"encoding,omitempty"`
	// RolledBack is set if no copy of an exclusive Transaction's commit was or will be applied.
	RolledBack bool `json:"rolled_back,omitempty"`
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

// IsDisabled reports whether an error that is not nil is a store's refusal of a disabled keyspace.
func IsDisabled(err error) bool { return errcode.OfAny(err) == errcode.Disabled }

// codes has the code for each error of the cluster. All others count as Unavailable.
var codes = map[errcode.Code]Code{
	errcode.Invalid: Invalid, errcode.KeyMode: Invalid, errcode.NoKeyspace: Invalid,
	errcode.TooLarge: TooLarge, errcode.TooOld: TooOld, errcode.Full: Full, errcode.Throttled: Busy,
	errcode.Denied: Denied, errcode.Disabled: Denied, errcode.OtherData: Unsupported, errcode.OldStore: Unsupported,
	errcode.NotInteger: NotInteger, errcode.Overflow: Overflow, errcode.Undetermined: Undetermined,
}

// Classify gives a code to an error of the cluster. It returns an Error, and nil, unchanged.
func Classify(err error) error {
	if _, ok := stderrors.AsType[*Error](err); ok || err == nil {
		return err
	}
	code, known := codes[errcode.OfAny(err)]
	if !known {
		code = Unavailable
	}
	return &Error{Code: code, Text: err.Error()}
}
