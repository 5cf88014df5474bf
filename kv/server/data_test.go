package server

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/proto/registration"
)

// A server asks for the kind of data once, and again after each call of ForgetData, even if ForgetData is
// called while the server waits for an answer.
func TestAChangedKindOfDataIsAskedForAgain(t *testing.T) {
	asked := 0
	var during func()
	s := NewServer(newStandalone(t, memdb.New()), Dependencies{
		Serves: func(context.Context, registration.Data, bool) (registration.Data, error) {
			if asked++; during != nil {
				during()
			}
			return registration.RawData, nil
		},
	})
	check := func() int {
		_, err := s.checkData(t.Context(), registration.RawData, true)
		require.NoError(t, err)
		return asked
	}
	require.Equal(t, 1, check())
	require.Equal(t, 1, check())
	s.ForgetData()
	during = s.ForgetData
	require.Equal(t, 2, check())
	during = nil
	require.Equal(t, 3, check(), "the answer was out of date")
	require.Equal(t, 3, check())
}

// The first write of a cluster waits for the scheduler. If its caller gives up, other writes are not refused.
func TestAWriteThatGivesUpRefusesNoOther(t *testing.T) {
	s := NewServer(newStandalone(t, memdb.New()), Dependencies{
		Serves: func(ctx context.Context, kind registration.Data, _ bool) (registration.Data, error) {
			return kind, ctx.Err()
		},
	})
	over, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.checkData(over, registration.RawData, true)
	require.Error(t, err)
	_, err = s.checkData(t.Context(), registration.RawData, true)
	require.NoError(t, err)
}
