package form

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

func TestEachPrintedTimeIsAccepted(t *testing.T) {
	second := time.Date(2026, 1, 31, 14, 59, 0, 0, time.Local)
	exact, now := second.Add(737*time.Millisecond), second.Add(time.Hour)
	for text, want := range map[string]time.Time{
		Time(exact):                                    second,
		ExactTime(exact):                               exact,
		exact.UTC().Format(time.RFC3339Nano):           exact,
		exact.Format("2006/01/02 15:04:05.000 -07:00"): exact,
		second.UTC().Format(time.DateTime) + " UTC":    second,
		ShortTime(second, now):                         second,
		ShortTime(second.AddDate(0, 0, -1), now):       second.AddDate(0, 0, -1),
		"14:59:00.737":                                 exact,
		"1h":                                           second,
		"1h ago":                                       second,
		"2d1h":                                         second.Add(-48 * time.Hour),
	} {
		m, err := ParseMoment(text, now)
		require.NoError(t, err)
		require.Equal(t, Moment{Timestamp: timestamp.Compose(want.UnixMilli()+1, 0) - 1}, m, text)
	}
	ts := timestamp.Compose(exact.UnixMilli(), 7)
	m, err := ParseMoment(fmt.Sprint(ts), now)
	require.NoError(t, err)
	require.Equal(t, Moment{Timestamp: ts, Exact: true}, m)
	for _, text := range []string{"", "-1h", "yesterday", "2026-01-31", "2026-01-31 14:59:00 EST", "9999-01-01 00:00:00", " 14:59:00"} {
		_, err := ParseMoment(text, now)
		require.Error(t, err, text)
	}
}

func TestABareNumberIsNoMoment(t *testing.T) {
	now := time.Date(2026, 1, 31, 14, 59, 0, 0, time.UTC)
	for _, n := range []int64{0, 24, 20260131, now.Unix(), now.UnixMilli(), now.UnixMicro()} {
		_, err := ParseMoment(fmt.Sprint(n), now)
		require.ErrorContains(t, err, Moments, n)
	}
}

func TestDurationsWithDays(t *testing.T) {
	for text, want := range map[string]time.Duration{"7d": 168 * time.Hour, "1d12h": 36 * time.Hour, "90s": 90 * time.Second} {
		d, err := ParseDuration(text)
		require.NoError(t, err)
		require.Equal(t, want, d)
	}
	for _, text := range []string{"", "7", "d", "-1d", "1d-1h", "1.5d", "99999d"} {
		_, err := ParseDuration(text)
		require.Error(t, err, text)
	}
}

func FuzzMoment(f *testing.F) {
	for _, seed := range []string{"2026-01-31 14:59:00.737", "14:59:00", "1d2h ago", "471448471777312769"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if m, err := ParseMoment(text, time.Unix(1<<30, 0)); err == nil && m.Timestamp >= leastTimestamp {
			again, err := ParseMoment(fmt.Sprint(m.Timestamp), time.Time{})
			require.NoError(t, err)
			require.Equal(t, m.Timestamp, again.Timestamp)
		}
	})
}
