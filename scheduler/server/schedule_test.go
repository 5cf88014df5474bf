package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/scheduler/server"
)

func TestAnOperatorIsLoggedOnceAndItsOrdersAreNot(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.DebugLevel)
	r, _ := newStill(t, func(c *server.Config) { c.Logger = zap.New(core) })
	lines := func() *observer.ObservedLogs { return logs.FilterFieldKey("operator") }
	code, body := r.ask("POST", "/operators", `{"name":"transfer-leader","region_id":2,"to_store_id":2}`)
	require.Equal(t, 200, code, body)
	require.Eventually(t, func() bool { return lines().Len() > 0 }, soon, poll)
	require.Empty(t, lines().FilterLevelExact(zap.InfoLevel).All())
	code, body = r.ask("DELETE", "/operators/2", "")
	require.Equal(t, 200, code, body)
	require.Eventually(t, func() bool { return lines().FilterLevelExact(zap.InfoLevel).Len() == 1 }, soon, poll)
}
