package pebbledb

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"
)

func TestACompactionCountsWhileItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &DB{disk: new(disk)}
		d.compacting(pebble.CompactionInfo{})
		synctest.Sleep(time.Minute)
		require.Equal(t, 30*time.Second, d.CompactionTime(), "one of two has run")
		d.compacted(pebble.CompactionInfo{})
		synctest.Sleep(time.Minute)
		require.Equal(t, 30*time.Second, d.CompactionTime())
	})
}
