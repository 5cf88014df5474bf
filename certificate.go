package shoal

import (
	"context"
	"errors"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/wait"
)

// A server refuses a certificate in the handshake, so the packages below see only connections that fail, as
// in an outage. The DB therefore asks the schedulers itself. It refuses no call in advance, because an
// expired certificate still works on the connections that are open.

// checkCertificate reports whether all schedulers refuse the DB's certificate, and records the result.
func (db *DB) checkCertificate(ctx context.Context) (refused bool) {
	_, err := db.cluster.API().Members(ctx)
	refusal, ok := errors.AsType[*pdapi.UnreachableError](err)
	if !ok || ctx.Err() != nil || !refusal.AllRefuse() {
		refusal = nil
	}
	db.refusal.Store(refusal)
	return refusal != nil
}

// followCertificate checks the certificate until Close. A call that fails has no time left to check it.
func (db *DB) followCertificate() {
	for wait.Sleep(db.life, client.CheckEvery) {
		db.checkCertificate(db.life)
	}
}

// public converts an error of the packages below, and blames no outage while the certificate is refused.
func (db *DB) public(ctx context.Context, err error) error {
	err = public(ctx, err)
	if refusal := db.refusal.Load(); refusal != nil && errors.Is(err, ErrUnavailable) && ctx.Err() != context.Canceled {
		return withContext(ctx, &Error{text: refusal.Error(), causes: []error{ErrDenied}})
	}
	return err
}
