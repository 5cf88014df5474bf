package ctl

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// answeredEnv is an Env whose calls already have their responses.
type answeredEnv struct{ keyclient.Env }

func (answeredEnv) Exchange(context.Context, []keyclient.Call) {}

// answerPut records a store's answer to a raw put.
func answerPut(ctx context.Context, region uint64, refused *errorpb.Error) {
	notingEnv{answeredEnv{}}.Exchange(ctx, []keyclient.Call{{
		Request:  &kvrpcpb.RawPutRequest{Context: &kvrpcpb.Context{RegionId: region}},
		Response: &kvrpcpb.RawPutResponse{RegionError: refused},
	}})
	if refused == nil {
		_ = rawOutcome(ctx, nil)
	}
}

// After a timeout, the error contains the reason of the last refusal, unless the request has succeeded since.
func TestATimeoutNamesTheLastRefusal(t *testing.T) {
	ctx, cancel := context.WithTimeout(rememberRefusals(t.Context()), 0)
	defer cancel()
	o := &options{pd: "a:1"}
	answer := func(region uint64, refused *errorpb.Error) { answerPut(ctx, region, refused) }
	require.ErrorContains(t, o.explain(ctx, context.DeadlineExceeded), "no answer within")
	answer(7, &errorpb.Error{Message: "region 7: the disk is full on store 1"})
	require.ErrorContains(t, undetermined(ctx, context.DeadlineExceeded), "nothing was written")
	answer(8, nil)
	require.ErrorContains(t, undetermined(ctx, context.DeadlineExceeded), "the write may have happened or not")
	require.ErrorContains(t, o.explain(ctx, context.DeadlineExceeded), "the last reason: region 7: the disk is full on store 1")
	answer(7, nil)
	require.ErrorContains(t, o.explain(ctx, context.DeadlineExceeded), "no answer within")
	noteRefusal(ctx, errors.New("store 1: not leader")) // a split
	require.ErrorContains(t, o.explain(ctx, ctx.Err()), "the last reason: store 1: not leader")
}

// A lock's age is measured in timestamps, whatever this machine's clock shows. A transaction that was never
// committed has written nothing.
func TestALockIsDescribed(t *testing.T) {
	ctx := rememberRefusals(t.Context())
	began := time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC)
	lock := &kvrpcpb.KeyError{Locked: &kvrpcpb.LockInfo{
		Key: []byte("k"), PrimaryLock: []byte("p"), LockVersion: timestamp.At(began),
	}}
	now := timestamp.At(began.Add(time.Hour))
	withRefusals(ctx, func(r *refusals) { r.noteTimestamp(now) })
	for _, response := range []any{
		&kvrpcpb.GetResponse{Error: lock},
		&kvrpcpb.ScanResponse{Pairs: []*kvrpcpb.KvPair{{Error: lock}}},
		&kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{lock}},
	} {
		withRefusals(ctx, func(r *refusals) { r.note(nil, 1, response, nil) })
		require.Contains(t, lastRefusal(ctx), "which began 1h ago and has the primary key 'p'")
	}
	late := context.DeadlineExceeded
	ended, cancel := context.WithTimeout(ctx, 0)
	defer cancel()
	require.ErrorContains(t, undetermined(ended, late), "nothing was written")
	noteWrite(ctx)
	require.ErrorContains(t, undetermined(ended, late), "the write may have happened or not")
}

// timesOut checks the words of the error with which a command ends at its --timeout; TIMEOUT in them stands
// for the flag's value. On a busy machine the time can end before the command has come far enough, so it is
// repeated with more time.
func timesOut(t *testing.T, in, line string, words ...string) string {
	t.Helper()
	for limit := 250 * time.Millisecond; ; limit *= 2 {
		_, err := runWith(in, append(strings.Fields(line), "--timeout", limit.String())...)
		require.Error(t, err, line)
		missing := slices.IndexFunc(words, func(w string) bool {
			return !strings.Contains(err.Error(), strings.ReplaceAll(w, "TIMEOUT", limit.String()))
		})
		if missing < 0 {
			return err.Error()
		}
		require.Less(t, limit, 10*time.Second, "%s: %q is not in %q", line, words[missing], err)
	}
}
