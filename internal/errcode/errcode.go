// Package errcode classifies errors from a store to the caller of a client.
//
// TiKV's protocol has only a text for a final error, and programs search for these texts, so they never
// change. A store therefore sends the code beside the response, in a field of the stream's frame that TiKV's
// clients skip (Field). OfText is for single calls, which have no frame.
package errcode

import (
	"errors"
	"fmt"
	"slices"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Code is the kind of an error. The numbers below Conflict are on the wire.
type Code uint8

// After each code except Undetermined, the request has changed no key.
const (
	// Unavailable means that the request may succeed later. It is also the code of an unknown error.
	Unavailable Code = iota
	// Invalid means that the request can never succeed.
	Invalid
	// TooLarge means that the request or its answer exceeds a limit.
	TooLarge
	// TooOld means that gc has passed the request's timestamp.
	TooOld
	// Full means that a keyspace or the disks have no space.
	Full
	// Throttled means that a keyspace is above one of its rates, or that a gateway is at one of its limits.
	Throttled
	// Denied means that a grant is missing.
	Denied
	// Disabled means that an administrator has disabled the keyspace, or fenced the cluster.
	Disabled
	// NoKeyspace means that the keyspace does not exist.
	NoKeyspace
	// KeyMode means that a key belongs to keyspaces although its client does not use one, or the reverse.
	KeyMode
	// OtherData means that the cluster holds another kind of data, or has no TTLs.
	OtherData
	// OldStore means that the store is of a release that lacks the request.
	OldStore
	// NotInteger and Overflow reject an addition.
	NotInteger
	Overflow
	// Conflict means that another transaction has used the same keys.
	Conflict
	// Undetermined means that a write may be applied, now or later.
	Undetermined
	// The remaining codes arise only in a client or a gateway. docs/use/http.md describes them.
	Unsupported
	WrongMethod
	Unauthenticated
	NotFound
	CheckFailed
	Changed
	KeyReused
	Fenced
	Acknowledged
)

// Public returns the code that users see. It omits the causes that only our own advice distinguishes.
func (c Code) Public() Code {
	switch c {
	case NoKeyspace, KeyMode:
		return Invalid
	case Disabled:
		return Denied
	case OtherData, OldStore:
		return Unsupported
	}
	return c
}

var names = []string{
	Unavailable: "unavailable", Invalid: "invalid", TooLarge: "too_large", TooOld: "too_old", Full: "full",
	Throttled: "busy", Denied: "denied", NotInteger: "not_integer", Overflow: "overflow", Conflict: "conflict",
	Undetermined: "undetermined", Unsupported: "unsupported", WrongMethod: "wrong_method", NotFound: "not_found",
	Unauthenticated: "unauthenticated", CheckFailed: "check_failed", Changed: "changed", KeyReused: "key_reused",
	Fenced: "fenced", Acknowledged: "acknowledged",
}

// String returns the name of the public code in the HTTP API.
func (c Code) String() string { return names[c.Public()] }

// MarshalText implements encoding.TextMarshaler.
func (c Code) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. An unknown name counts as Unavailable.
func (c *Code) UnmarshalText(name []byte) error {
	*c = Code(max(0, slices.Index(names, string(name))))
	return nil
}

// Field is the number of the code in tikvpb.BatchCommandsResponse_Response, far above those of kvproto.
const Field = 5000

// Coder is an error with a code.
type Coder interface {
	error
	ErrorCode() Code
}

// Of returns the code of an error or of one that it wraps. It is Unavailable for all others, and for nil.
func Of(err error) Code {
	if coded, ok := errors.AsType[Coder](err); ok {
		return coded.ErrorCode()
	}
	return Unavailable
}

// Error is an error as a client returns it.
type Error struct {
	Code Code
	Text string
	// Key is the contended key of a Conflict.
	Key []byte
	// Range is nil unless the transaction has read that key in a range.
	Range *keyrange.Range
	// RolledBack is set if a transaction has written nothing and never will, and may succeed if it begins again.
	RolledBack bool
	// Cause may be nil.
	Cause error
}

func (e *Error) Error() string { return e.Text }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }

// ErrorCode implements Coder.
func (e *Error) ErrorCode() Code { return e.Code }

// Errorf returns an error with a code.
func Errorf(code Code, format string, args ...any) error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// RolledBack reports whether a transaction that has ended with an error may begin again.
func RolledBack(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.RolledBack
}
