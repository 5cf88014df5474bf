//go:build e2e

package kvclient

import (
	"testing"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
)

func TestTheStoresErrorsAreRecognized(t *testing.T) {
	for err, want := range map[error]errcode.Code{
		&request.KeyspaceFullError{Name: "shop"}:     errcode.Full,
		&request.KeyspaceDisabledError{Name: "shop"}: errcode.Denied,
		&request.KeyspaceDeletedError{}:              errcode.Invalid,
		&request.KeyModeError{}:                      errcode.Invalid,
		&request.APIVersionError{}:                   errcode.Unsupported,
		&request.SafePointError{}:                    errcode.TooOld,
		&access.DeniedError{}:                        errcode.Denied,
		errors.New("another one"):                    errcode.Unavailable,
	} {
		require.Equal(t, want, AsError(err).Code)
		require.Equal(t, want, AsError(schedulerError(errors.New(err.Error()))).Code, "from a store without codes")
	}
}
