package form

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// Time formats a time in whole seconds, in this machine's zone.
func Time(t time.Time) string { return t.Local().Format(time.DateTime) }

// ExactTime is like Time, with milliseconds.
func ExactTime(t time.Time) string { return t.Local().Format(time.DateTime + ".000") }

// ParseRFC3339 parses a time with a zone. Like that standard, it accepts a space in place of the T, which is
// how many programs save a time again.
func ParseRFC3339(text string) (time.Time, error) {
	return time.Parse(time.RFC3339, strings.Replace(text, " ", "T", 1))
}

// ShortTime is like Time, but omits the date if that is the date of now.
func ShortTime(t, now time.Time) string {
	return strings.TrimPrefix(Time(t), now.Local().Format(time.DateOnly)+" ")
}

// TimeOf formats the time at which a timestamp was issued.
func TimeOf(ts uint64) string { return Time(timestamp.Time(ts)) }

// Moment is a point in time that a user has named.
type Moment struct {
	// Timestamp is the last timestamp of the named millisecond, unless the user has given a timestamp. So a
	// printed time includes the commit for which it was printed.
	Timestamp uint64
	// Exact is set if the user has given a timestamp.
	Exact bool
}

// Moments describes what ParseMoment accepts, for help texts and errors.
const Moments = `a time such as "2026-01-31 14:59:00", a timestamp, or how long ago, such as 10m or 2d`

// leastTimestamp is a timestamp of the year 1987. Smaller numbers are hours without their unit, or Unix times
// in seconds, milliseconds or microseconds. As timestamps, they would all mean a moment in 1970.
const leastTimestamp = 1 << 57

// timeLayouts are the forms of commands, of JSON and of logs. Each may have a fraction of a second.
var timeLayouts = []string{time.DateTime, time.DateTime + " Z07:00", time.RFC3339, "2006/01/02 15:04:05 Z07:00"}

// ParseMoment reads each form in which a command prints a point in time. A time without a date is of the day
// of now, and a duration counts back from now.
func ParseMoment(text string, now time.Time) (Moment, error) {
	if ts, err := strconv.ParseUint(text, 10, 63); err == nil {
		if ts < leastTimestamp {
			return Moment{}, errors.Errorf("%s is too small for a timestamp, and has no unit: give %s", text, Moments)
		}
		return Moment{Timestamp: ts, Exact: true}, nil
	}
	t, ok := parseTime(text, now)
	if ms := max(t.UnixMilli(), 0); ok && ms < timestamp.Physical(math.MaxInt64) {
		return Moment{Timestamp: timestamp.Compose(ms+1, 0) - 1}, nil
	}
	return Moment{}, errors.Errorf("%q is not %s", text, Moments)
}

func parseTime(text string, now time.Time) (time.Time, bool) {
	if ago, err := ParseDuration(strings.TrimSuffix(text, " ago")); err == nil {
		return now.Add(-ago), true
	}
	if strings.HasPrefix(text, " ") { // "$DAY $TIME" without a day must not mean today
		return time.Time{}, false
	}
	text = strings.Replace(text, " UTC", " Z", 1)
	for _, dated := range []string{text, now.Local().Format(time.DateOnly) + " " + text} {
		for _, layout := range timeLayouts {
			if t, err := time.ParseInLocation(layout, dated, time.Local); err == nil {
				return t, true
			}
		}
	}
	return time.Time{}, false
}

// ParseDuration reads a duration that is not negative. It may begin with days, such as 7d or 1d12h.
func ParseDuration(text string) (time.Duration, error) {
	const day = 24 * time.Hour
	count, rest, found := strings.Cut(text, "d")
	if !found {
		count, rest = "0", text
	} else if rest == "" {
		rest = "0s"
	}
	days, badCount := strconv.ParseUint(count, 10, 16)
	part, err := time.ParseDuration(rest)
	if badCount != nil || err != nil || part < 0 || part > math.MaxInt64-time.Duration(days)*day {
		return 0, errors.New("it must be a duration, such as 30m, 24h or 7d")
	}
	return time.Duration(days)*day + part, nil
}
