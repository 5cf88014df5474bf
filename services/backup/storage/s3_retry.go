package storage

import (
	"context"
	"crypto/tls"
	stderrors "errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/wait"
)

// RequestError means that the object store has not performed a request. It says nothing about the object,
// which may be there and whole; a failed write may have been applied. It contains no credential and no
// header.
type RequestError struct {
	// Request is the operation and the object, and Reason why it has failed.
	Request, Reason string
	answer          minio.ErrorResponse // only its status and its code
}

func (e *RequestError) Error() string { return "cannot " + e.Request + ": " + e.Reason }

// Interrupted reports whether an error is that of a request or of a context, and so is no sign of damage.
func Interrupted(err error) bool {
	var failed *RequestError
	return stderrors.As(err, &failed) || stderrors.Is(err, context.Canceled) || stderrors.Is(err, context.DeadlineExceeded)
}

// finalError is a reason that no further attempt changes.
type finalError string

func (e finalError) Error() string { return string(e) }

// The pause before the next attempt is random, and at most this long.
const firstPause, longestPause = 100 * time.Millisecond, 5 * time.Second

// warnEvery is how often failing requests are reported.
const warnEvery = 30 * time.Second

// retry repeats a request until it succeeds, fails for good, or has made no progress for Patience.
func (b *bucket) retry(ctx context.Context, verb, name string, request func() (progress bool, err error)) error {
	path := "s3://" + b.name + "/" + name
	renewed := false
	pauses := wait.Backoff{First: firstPause, Longest: longestPause}
	for since := time.Now(); ; {
		progress, err := request()
		answer := answerOf(err)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case answer.Code == minio.NoSuchKey:
			return &fs.PathError{Op: verb, Path: path, Err: fs.ErrNotExist}
		case answer.StatusCode == http.StatusPreconditionFailed:
			return &fs.PathError{Op: verb, Path: path, Err: fs.ErrExist}
		case answer.Code == "ExpiredToken" && !renewed:
			renewed = true
			b.creds.Expire()
			continue
		case progress:
			since = time.Now()
			pauses.Reset()
		}
		failed := &RequestError{verb + " " + path, b.reason(err), minio.ErrorResponse{StatusCode: answer.StatusCode, Code: answer.Code}}
		if !temporary(err) {
			return failed
		}
		if time.Since(since) > b.Patience {
			failed.Reason = fmt.Sprintf("all attempts have failed for %s, the last one because %s", b.Patience, failed.Reason)
			return failed
		}
		pause := pauses.Next()
		if pause > time.Second {
			b.warn(failed)
		}
		if !wait.Sleep(ctx, pause/2+rand.N(pause/2)) {
			return ctx.Err()
		}
	}
}

func (b *bucket) warn(failed *RequestError) {
	last, now := b.warned.Load(), time.Now().UnixNano()
	if b.Warn != nil && time.Duration(now-last) > warnEvery && b.warned.CompareAndSwap(last, now) {
		b.Warn(fmt.Sprintf("%v; trying again for up to %s", failed, b.Patience))
	}
}

// answerOf returns the server's answer in an error. It is zero if there was none.
func answerOf(err error) (answer minio.ErrorResponse) {
	var failed *RequestError
	if stderrors.As(err, &failed) {
		return failed.answer
	}
	_ = stderrors.As(err, &answer)
	return answer
}

// temporary reports whether another attempt may succeed.
func temporary(err error) bool {
	var final finalError
	var untrusted *tls.CertificateVerificationError
	var noCredentials *credentialsError
	switch answer := answerOf(err); {
	case stderrors.As(err, &noCredentials):
		return noCredentials.temporary
	case stderrors.As(err, &final), stderrors.As(err, &untrusted), stderrors.Is(err, http.ErrSchemeMismatch):
		return false
	case answer.StatusCode == 0: // the connection has failed
		return true
	case answer.StatusCode >= http.StatusInternalServerError:
		return answer.StatusCode != http.StatusNotImplemented
	default:
		return answer.StatusCode == http.StatusTooManyRequests || answer.StatusCode == http.StatusRequestTimeout ||
			slices.Contains(temporaryCodes, answer.Code)
	}
}

// temporaryCodes are the codes of S3 for temporary failures that can come with a status below 500.
var temporaryCodes = []string{
	"RequestTimeout", "IncompleteBody", "BadDigest", "ConditionalRequestConflict", "OperationAborted", "SlowDown",
	"InternalError",
}

// codeLike matches an error code. Without one, the answer is that of a proxy, which may quote the request.
var codeLike = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9.]{0,63}$`)

// quotesHeader matches a message that quotes a signed request.
var quotesHeader = regexp.MustCompile(`(?i)Signature=|Credential=|security-token`)

// advice has the likely cause for some codes.
var advice = map[string]string{
	minio.NoSuchBucket:      "create the bucket first",
	minio.AccessDenied:      "the credentials need the rights to list the bucket, and to read, write and delete its objects",
	"InvalidAccessKeyId":    "the server does not know the access key",
	"SignatureDoesNotMatch": "the secret key or the region is wrong",
	"RequestTimeTooSkewed":  "the clocks of this machine and of the server differ too much",
}

// reason describes a failure without credentials.
func (b *bucket) reason(err error) string {
	var network *url.Error
	answer := answerOf(err)
	switch {
	case answer.StatusCode == 0 && stderrors.As(err, &network):
		return b.provider.hide(network.Err.Error())
	case answer.StatusCode == 0:
		return b.provider.hide(err.Error())
	case !codeLike.MatchString(answer.Code):
		return fmt.Sprintf("the server answers %d %s", answer.StatusCode, http.StatusText(answer.StatusCode))
	}
	text := fmt.Sprintf("the server answers %d %s", answer.StatusCode, answer.Code)
	if answer.Message != "" && !quotesHeader.MatchString(answer.Message) {
		text += fmt.Sprintf(" (%.200s)", form.Printable(b.provider.hide(answer.Message)))
	}
	if advice[answer.Code] != "" {
		text += ": " + advice[answer.Code]
	}
	return text
}
