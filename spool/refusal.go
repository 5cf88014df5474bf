package spool

import (
	stderrors "errors"

	"github.com/pingcap/errors"
	tikverr "github.com/tikv/client-go/v2/error"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// causes has the refusals that depend on a row's key or value, and those that apply to all rows until an
// administrator changes the cluster. Any other error counts as temporary, so an unknown error delays rows and
// never loses one.
var causes = map[errcode.Code]error{
	errcode.TooLarge: ErrRow, errcode.KeyMode: ErrRow,
	errcode.Denied: ErrDenied, errcode.Disabled: ErrDenied, errcode.NoKeyspace: ErrDenied, errcode.OtherData: ErrDenied,
}

// classify gives an error of the client the cause ErrRow or ErrDenied if repeating the request cannot help.
func classify(err error) error {
	var key *tikverr.ErrKeyTooLarge
	var entry *tikverr.ErrEntryTooLarge
	switch {
	case err == nil, undetermined(err), conflicting(err), lasting(err): // a conflict's text quotes users' keys
		return err
	case stderrors.As(err, &key), stderrors.As(err, &entry):
		return errors.Annotatef(ErrRow, "%v", err)
	}
	if cause := causes[errcode.OfAny(err)]; cause != nil {
		return errors.Annotatef(cause, "%v", err)
	}
	return err
}

// lasting reports whether the cluster has rejected a request that it would reject again.
func lasting(err error) bool { return stderrors.Is(err, ErrRow) || stderrors.Is(err, ErrDenied) }
