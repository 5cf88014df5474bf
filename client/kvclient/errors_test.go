//go:build e2e

package kvclient

import (
	"testing"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
)

func TestTheStoresErrorsAreRecognized(t *testing.T) {
	for err, want := range map[error]Code{
		&request.KeyspaceFullError{Name: "shop"}:     Full,
		&request.KeyspaceDisabledError{Name: "shop"}: Denied,
		&request.KeyspaceDeletedError{}:              Invalid,
		&request.KeyModeError{}:                      Invalid,
		&request.APIVersionError{}:                   Unsupported,
		&request.SafePointError{}:                    TooOld,
		&access.DeniedError{}:                        Denied,
		errors.New("another one"):                    Unavailable,
	} {
		require.Equal(t, Errorf(want, "%v", err), Classify(err))
		require.Equal(t, Errorf(want, "%v", err), Classify(errors.New(err.Error())), "from a store without codes")
	}
}
