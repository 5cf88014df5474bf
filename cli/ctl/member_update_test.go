package ctl

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/schedulertest"
)

// An administrator can register another address for a scheduler, but none that would stop the others.
func TestMemberUpdate(t *testing.T) {
	cfg := schedulertest.Config(t)
	s := schedulertest.Run(t, cfg)
	defer s.Close()
	schedulertest.Leader(t, s)
	update := func(args ...string) (string, error) {
		return runWith("", append([]string{"--pd", s.ClientURL(), "member", "update"}, args...)...)
	}
	out, err := update(cfg.Name, "http://127.0.0.2:2380")
	require.NoError(t, err)
	require.Equal(t, cfg.Name+" is registered at http://127.0.0.2:2380\n", out)
	out, err = runWith("", "--pd", s.ClientURL(), "member")
	require.NoError(t, err)
	require.Contains(t, out, "127.0.0.2:2380")

	_, err = update(cfg.Name, "http://127.0.0.3")
	require.ErrorContains(t, err, "host:port")
	_, err = update("nobody", "http://127.0.0.3:2380")
	require.ErrorContains(t, err, "there is no scheduler nobody")
}
