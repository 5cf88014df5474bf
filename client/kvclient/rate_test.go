package kvclient

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// throttledStore returns a store's admission of a prewrite that needs some seconds of its keyspace's rate.
func throttledStore(ctx context.Context) func(seconds int) error {
	begun, start := time.Now(), uint64(0)
	gate := commands.Gate{
		Keyspaces:    func() bool { return true },
		Restrictions: &commands.Restrictions{Now: func() time.Duration { return time.Since(begun) }},
	}
	gate.Restrictions.Hear(&registration.Cluster{Data: registration.KeyspaceData, Keyspaces: []registration.Keyspace{
		{ID: 1, Name: "shop", Limits: registration.KeyspaceLimits{WriteBandwidth: 1000}},
	}})
	return func(seconds int) error {
		start++
		uses := request.OneKey(append(keyspace.Prefix(keyspace.Txn, 1), 'k'))
		uses.Adds, uses.Prewrite = 1000*seconds, request.Prewrite{StartTS: start, OthersExpire: true}
		a, err := gate.Admit(ctx, &commands.Applicant{Version: keyspace.V2, Mode: keyspace.Txn, Uses: uses, Writes: true})
		a.Charge.Settle(&request.Task{})
		return err
	}
}

func TestACommitOutwaitsTheDebtsOfTwoStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		a, b := throttledStore(ctx), throttledStore(ctx)
		commit := func(context.Context) error {
			first, second := a(80), b(80)
			if first != nil {
				return first
			}
			return second
		}
		require.Equal(t, io.EOF, AtRate(ctx, func(context.Context) error { return io.EOF }))
		require.NoError(t, a(40))
		require.NoError(t, AtRate(ctx, commit))

		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		err := AtRate(short, commit)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "is above its limit")
	})
}
