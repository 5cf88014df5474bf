package gateway

import (
	"context"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestHealthFailsOnlyForTheGatewaysOwnFaults(t *testing.T) {
	now := time.Now()
	for err, want := range map[error][2]bool{ // at once, and when the grants are too old
		&pdapi.UnreachableError{Err: syscall.ECONNREFUSED}:     {false, false},
		&pdapi.Error{Code: 503}:                                {false, false},
		&pdapi.UnreachableError{Err: context.DeadlineExceeded}: {false, true},
		&pdapi.UnreachableError{Err: new(rpc.HandshakeError)}:  {true, true},
		&pdapi.Error{Code: 403}:                                {true, true},
	} {
		s := &state{read: now, err: err}
		require.Equal(t, want, [2]bool{s.failsAlone(true, now), s.failsAlone(true, now.Add(2*trustFor))}, err)
	}
}

func TestOnlyStoresThatReportShowThatTheGatewayIsCutOff(t *testing.T) {
	var s silence
	stores := make([]api.Store, 1)
	for _, heartbeat := range []string{"1", "1", "1", "1", "2", "3"} {
		stores[0].Status.LastHeartbeat = heartbeat
		require.Equal(t, heartbeat == "3", s.observe(stores, io.EOF))
	}
	require.False(t, s.observe(stores, nil))
}
