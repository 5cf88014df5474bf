package keyclient

import (
	"context"
	"io"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// failingOnce gives the first request a result, and lets each later one succeed.
type failingOnce struct {
	outdatedScheduler
	first Call
}

func (e *failingOnce) Exchange(_ context.Context, calls []Call) {
	call := &calls[0]
	if e.requests++; e.requests == 1 {
		call.Response, call.Err, call.Unsent = e.first.Response, e.first.Err, e.first.Unsent
		return
	}
	switch call.Request.(type) {
	case *kvrpcpb.RawPutRequest:
		call.Response = &kvrpcpb.RawPutResponse{}
	case *kvrpcpb.RawDeleteRequest:
		call.Response = &kvrpcpb.RawDeleteResponse{}
	default:
		call.Response = &kvrpcpb.RawCASResponse{Succeed: true}
	}
}

func TestARawWriteIsRepeatedOnlyIfItCannotHaveArrived(t *testing.T) {
	refusal := func(e *errorpb.Error) Call { return Call{Response: &kvrpcpb.RawPutResponse{RegionError: e}} }
	put := Row{Key: []byte("k"), Value: []byte("v")}
	for name, c := range map[string]struct {
		first    Call
		repeated bool
	}{
		"lost answer":   {Call{Err: io.EOF}, false},
		"stale command": {refusal(&errorpb.Error{StaleCommand: &errorpb.StaleCommand{}}), false},
		"no connection": {Call{Err: io.EOF, Unsent: true}, true},
		"not leader":    {refusal(notLeader(threePeers[2])), true},
	} {
		for _, write := range []struct {
			row    Row
			before *Row
		}{{row: put}, {row: Row{Key: put.Key}}, {put, &Row{}}} {
			env := &failingOnce{first: c.first}
			err := New(env, Config{Raw: true}).RawWrite(t.Context(), write.row, write.before, 0)
			if c.repeated {
				require.NoError(t, err, name)
				continue
			}
			require.Equal(t, errcode.Undetermined, errcode.Of(err), name)
			require.Equal(t, 1, env.requests, name)
		}
	}
}
