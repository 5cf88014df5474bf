package kvclient

import (
	stderrors "errors"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
)

// Error is an error with the details of the gateway's answer, which is its JSON.
type Error struct {
	Text string       `json:"error"`
	Code errcode.Code `json:"code"`
	// Failed is set for CheckFailed.
	Failed []Failure `json:"failed,omitempty"`
	// Key is set for Changed, in the form Encoding.
	Key      string    `json:"key,omitempty"`
	Encoding form.Form `json:"encoding,omitempty"`
	// RolledBack is set if no copy of an exclusive Transaction's commit was or will be applied.
	RolledBack bool `json:"rolled_back,omitempty"`
}

func (e *Error) Error() string { return e.Text }

// ErrorCode implements errcode.Coder.
func (e *Error) ErrorCode() errcode.Code { return e.Code }

// Failure is a check that does not hold.
type Failure struct {
	// Index is the position of the check in the request.
	Index int `json:"index"`
	// Version is the present version of its key; nil if the key is absent.
	Version *string `json:"version"`
	// Value is its present value in the form Encoding, if Request.ShowValues asks for it and it is small.
	Value    *string   `json:"value,omitempty"`
	Encoding form.Form `json:"encoding,omitempty"`
}

// AsError returns the gateway's answer for an error that is not nil.
func AsError(err error) *Error {
	if e, ok := stderrors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Code: errcode.Of(err).Public(), Text: err.Error()}
}

var errSilentScheduler = errcode.Errorf(errcode.Unavailable, "the scheduler has not answered in time: try again")

// schedulerError gives a code to a scheduler's error, which has only a text. It returns nil for nil.
func schedulerError(err error) error {
	if err == nil {
		return nil
	}
	return &errcode.Error{Code: errcode.OfAny(err), Text: err.Error()}
}
