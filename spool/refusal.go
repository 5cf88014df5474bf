package spool

import (
	stderrors "errors"
	"regexp"

	"github.com/pingcap/errors"
	tikverr "github.com/tikv/client-go/v2/error"
)

// The stores' final errors reach the client as text. Any text that is not listed here counts as temporary, so
// an unknown error delays rows and never loses one.
var (
	// rowRefusal matches the errors that depend on a row's key or value.
	rowRefusal = regexp.MustCompile(`max [a-z ]+ exceeded, size: |Key mode mismatched with the request mode`)
	// denial matches the errors that apply to all rows, until an administrator changes the cluster.
	denial = regexp.MustCompile(`permission denied: (a )?certificate |Api version in request does not match|` +
		`keyspace "[^"]*" is disabled|keyspace does not exist|a cluster holds one kind|does not serve transactions`)
)

// classify gives an error of the client the cause ErrRow or ErrDenied if repeating the request cannot help.
func classify(err error) error {
	var key *tikverr.ErrKeyTooLarge
	var entry *tikverr.ErrEntryTooLarge
	switch {
	case err == nil, undetermined(err), conflicting(err), lasting(err): // a conflict's text quotes users' keys
		return err
	case stderrors.As(err, &key), stderrors.As(err, &entry), rowRefusal.MatchString(err.Error()):
		return errors.Annotatef(ErrRow, "%v", err)
	case denial.MatchString(err.Error()):
		return errors.Annotatef(ErrDenied, "%v", err)
	}
	return err
}

// lasting reports whether the cluster has rejected a request that it would reject again.
func lasting(err error) bool { return stderrors.Is(err, ErrRow) || stderrors.Is(err, ErrDenied) }
