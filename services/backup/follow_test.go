package backup

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/watch"
)

func TestLogsLeaveMemoryForABackup(t *testing.T) {
	require.Equal(t, 384<<20, mostLogs*logMemory(768*config.MiB, mostLogs))
	require.Equal(t, 4<<30, logMemory(64*config.GiB, 1))
	require.Positive(t, logMemory(0, mostLogs))
}

func TestWarningsHaveNoKeys(t *testing.T) {
	key := []byte("ann\"@example\\")
	require.NotContains(t, DescribeGap(&watch.Gap{Range: watch.Range{Start: key, End: key}}), "ann")
	require.Equal(t, "the keys from … on: start_key:…", withoutKeys(fmt.Sprintf("the keys from %q on: start_key:%q", key, key)))
}
