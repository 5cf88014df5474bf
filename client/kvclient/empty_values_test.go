package kvclient

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestEmptyValuesWaitForTheEndOfTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, asked := registration.Cluster{Known: feature.Latest, Finished: feature.EmptyValues.Level - 1}, 0
		e := emptyValues{levels: func(context.Context) (registration.Cluster, error) {
			asked++
			if asked%2 == 1 { // as during an election
				return registration.Cluster{}, io.EOF
			}
			return cluster, nil
		}}
		require.Equal(t, ErrEmptyValue, e.check(t.Context()))
		cluster.Finished++
		require.NoError(t, e.check(t.Context()))
		require.NoError(t, e.check(t.Context()))
		require.Equal(t, 4, asked, "the last check needs no request")
	})
}
