package schedule_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/schedsim"
)

// With each of these settings, two small regions on one store are still replicated and merged.
func TestExtremeSettings(t *testing.T) {
	const most, overflowing = "9223372036854775807", "4611686018427387904"
	for _, item := range [][2]string{
		{"max-merge-region-size", overflowing},
		{"max-merge-region-keys", overflowing},
		{"replica-schedule-limit", most},
		{"merge-schedule-limit", most},
		{"max-snapshot-count", "0"},
		{"max-pending-peer-count", "0"},
		{"store-limit-add-peer", "1e308"},
		{"tolerant-size-ratio", "1e308"},
		{"high-space-ratio", "0"},
		{"low-space-ratio", "1"},
		{"max-store-down-time", "2562047h"},
	} {
		cfg, err := configured().With(map[string]string{item[0]: item[1], "split-merge-interval": "0s"})
		require.NoError(t, err, item)
		c := schedsim.New(schedsim.Config{Schedule: cfg}, 3)
		c.Split(2, 2*mebibyte, func(int) []uint64 { return []uint64{1} })
		require.True(t, c.Run(20*time.Minute, func() bool { return len(c.Regions()) == 1 && lacking(c, 3) == "" }), item)
	}
}
