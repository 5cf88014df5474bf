package view_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestHealthNamesAnInterruptedRevert(t *testing.T) {
	c := threeStores()
	l := leader{c}
	for _, name := range []string{api.RevertHold + "1", api.RevertMark + "a-to-1"} {
		save := c.Term.SetServiceBarrier(name, int64(api.RevertFor.Seconds()), l.Now().Timestamp, l.Now())
		require.NoError(t, c.Save(save, nil))
	}
	c.Run(2*time.Minute, nil)
	require.Equal(t, api.Well, l.Health().Level)
	c.Run(2*time.Minute, nil)
	require.Equal(t, "10 regions available; an interrupted revert has written only some of its keys", l.Health().Headline)
}
