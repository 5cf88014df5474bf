package spool

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestExtremeOptions(t *testing.T) {
	for name, o := range map[string]Options{
		"MaxSize": {MaxSize: -1}, "MaxAge": {MaxAge: -1}, "BatchSize": {BatchSize: -1},
		"RetryConcurrency": {RetryConcurrency: -1}, "WriteTimeout": {WriteTimeout: -1},
	} {
		o.Dir, o.Connect = t.TempDir(), func(context.Context) (*txnkv.Client, error) { return nil, errors.New("down") }
		_, err := Open(o)
		require.ErrorContains(t, err, name+" is negative")
	}
	o := Options{RetryInterval: math.MaxInt64, RetryMaxInterval: math.MaxInt64, BatchSize: math.MaxInt64}
	require.NoError(t, o.check())
	o.complete()
	require.Positive(t, time.Hour+2*o.limits().LongestPause)
	require.Positive(t, 2*o.limits().BatchSize*o.RetryConcurrency)
}
