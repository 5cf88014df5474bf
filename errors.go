package shoal

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// Each error of this package matches one of these with [errors.Is]. Its own text names the cause, and what to
// do. If the context has ended, the error also matches that of the context, so test for ErrUndetermined
// first.
var (
	// ErrNotFound means that a key is absent.
	ErrNotFound = errors.New("shoal: the key is absent")
	// ErrUndetermined means that a commit has had no answer, and may be applied now or later. It is the only
	// error after which a write may have happened. Do not repeat the transaction, unless it first reads whether
	// its earlier run has committed. [DB.DeleteRange] runs many transactions, and its error is about the last.
	ErrUndetermined = errors.New("shoal: the outcome of the commit is unknown")
	// ErrConflict means that other transactions have changed or locked a key until the time was over.
	// [Error.Key] is that key, and [Error.Range] the range in which the transaction has read it.
	ErrConflict = errors.New("shoal: conflict")
	// ErrUnavailable means that the cluster has not served the call in time.
	ErrUnavailable = errors.New("shoal: the cluster is unavailable")
	// ErrThrottled means that the keyspace has been above one of its rates, or has too many leases.
	ErrThrottled = errors.New("shoal: the keyspace is throttled")
	// ErrFull means that the keyspace or the disks have no space. Deletions still succeed.
	ErrFull = errors.New("shoal: no space")
	// ErrTooLarge means that a key, a value or a transaction exceeds a limit.
	ErrTooLarge = errors.New("shoal: too large")
	// ErrTooOld means that the history of a timestamp is gone, because of gc or a restore.
	ErrTooOld = errors.New("shoal: the timestamp is too old")
	// ErrNotInteger means that a counter's value is not a decimal int64, or that a sum exceeds 64 bits.
	ErrNotInteger = errors.New("shoal: the value is no integer of 64 bits")
	// ErrInvalid means that the call can never succeed: an argument is wrong, the keyspace does not exist, or
	// the DB is closed.
	ErrInvalid = errors.New("shoal: invalid call")
	// ErrDenied means that the certificate lacks a grant or is refused by all schedulers, or that the keyspace
	// is disabled.
	ErrDenied = errors.New("shoal: denied")
	// ErrUnsupported means that the cluster holds raw keys, or must be upgraded first.
	ErrUnsupported = errors.New("shoal: the cluster does not support this")
	// ErrLeaseEnded means that a lease has ended, or that its holder must assume so.
	ErrLeaseEnded = errors.New("shoal: the lease has ended")
	// ErrLocked means that [Lease.TryLock] has found the lock taken.
	ErrLocked = errors.New("shoal: the lock is taken")
	// ErrLockLost means that the holder of a [Lock] no longer holds it.
	ErrLockLost = errors.New("shoal: the lock is lost")
	// ErrGap means that watched keys may have changed without a [Change]: by a bulk load, a range deletion
	// of one of TiKV's clients, or a recovery. Read them again, and watch from there.
	ErrGap = errors.New("shoal: changes are missing")
	// ErrFenced means that another watch has taken the name of a consumer, or that the consumer was deleted.
	ErrFenced = errors.New("shoal: the consumer is fenced")
	// ErrAcknowledged means that a batch has been acknowledged before, such as by a transaction that has ended
	// with [ErrUndetermined].
	ErrAcknowledged = errors.New("shoal: the batch is already acknowledged")
)

// Error is the type of this package's errors, apart from [ErrNotFound].
type Error struct {
	// Key is the contended key of an [ErrConflict], and otherwise nil.
	Key []byte
	// Range is nil unless the transaction has read that key in a scan. It is the part that the scan has passed.
	Range *Range

	text   string
	causes []error
}

func (e *Error) Error() string { return "shoal: " + e.text }

// Unwrap returns the error's kind, such as [ErrConflict], and the error of the context if that had ended.
func (e *Error) Unwrap() []error { return e.causes }

func errorf(kind error, format string, args ...any) error {
	return &Error{text: fmt.Sprintf(format, args...), causes: []error{kind}}
}

var errClosed = errorf(ErrInvalid, "the DB is closed")

// kinds has the kind for each public code. All others count as ErrUnavailable.
var kinds = map[errcode.Code]error{
	errcode.Undetermined: ErrUndetermined, errcode.Conflict: ErrConflict, errcode.Throttled: ErrThrottled,
	errcode.Full: ErrFull, errcode.TooLarge: ErrTooLarge, errcode.TooOld: ErrTooOld,
	errcode.NotInteger: ErrNotInteger, errcode.Overflow: ErrNotInteger, errcode.Invalid: ErrInvalid,
	errcode.Denied: ErrDenied, errcode.Unsupported: ErrUnsupported, errcode.NotFound: ErrLeaseEnded,
	errcode.Fenced: ErrFenced, errcode.Acknowledged: ErrAcknowledged,
}

// public converts an error of the packages below, which may be nil.
func public(ctx context.Context, err error) error {
	if _, converted := err.(*Error); converted || err == nil {
		return err
	}
	e := &Error{text: strings.ReplaceAll(err.Error(), pdapi.FlagHint, "")}
	if below, ok := errors.AsType[*errcode.Error](err); ok {
		e.Key, e.Range = below.Key, (*Range)(below.Range)
	}
	if errcode.Of(err) == errcode.KeyMode {
		e.text += " (Options.Keyspace)"
	}
	kind := kinds[errcode.OfAny(err).Public()]
	if kind == nil {
		kind = ErrUnavailable
	}
	if kind == ErrUnavailable && ctx.Err() == context.Canceled { // the text from below would blame the cluster
		return checkContext(ctx)
	}
	e.causes = []error{kind}
	return withContext(ctx, e)
}

// withContext lets an error also match that of its context.
func withContext(ctx context.Context, e *Error) error {
	if ctx.Err() != nil {
		e.causes = append(e.causes, ctx.Err())
	}
	return e
}

// checkContext returns an error if ctx has ended. Its text does not blame the cluster.
func checkContext(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	text := fmt.Sprintf("the call's context has ended: %v", context.Cause(ctx))
	return &Error{text: text, causes: []error{ErrUnavailable, ctx.Err()}}
}

// contendedKey returns the key of a conflict; nil for any other error.
func contendedKey(err error) []byte {
	if e, ok := errors.AsType[*errcode.Error](err); ok {
		return e.Key
	}
	return nil
}
