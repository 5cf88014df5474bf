package ctl

import (
	"time"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// days is a flag with a duration that may begin with days, such as 7d or 1d12h.
type days time.Duration

// String, Set and Type implement pflag.Value.
func (d *days) String() string {
	if *d == 0 {
		return "0" // so that the help shows no default
	}
	return brief(time.Duration(*d))
}

func (d *days) Set(word string) error {
	parsed, err := form.ParseDuration(word)
	*d = days(parsed)
	return err
}

func (d *days) Type() string { return "duration" }

// momentFlag is a flag with a point in time, in any form that a command prints. It is empty unless it was
// given. It keeps the text, because "10m" counts back from the scheduler's clock, which is known only later.
type momentFlag string

// String, Set and Type implement pflag.Value.
func (m *momentFlag) String() string { return string(*m) }

func (m *momentFlag) Set(word string) error {
	*m = momentFlag(word)
	_, err := form.ParseMoment(word, time.Now())
	return err
}

func (m *momentFlag) Type() string { return "string" }

// at returns the flag's moment if the present time is now. It is zero if the flag was not given.
func (m *momentFlag) at(now time.Time) form.Moment {
	moment, _ := form.ParseMoment(string(*m), now) // Set has checked it
	return moment
}

// time is like at, for a command that needs no timestamp.
func (m *momentFlag) time(now time.Time) time.Time {
	if ts := m.at(now).Timestamp; ts > 0 {
		return timestamp.Time(ts)
	}
	return time.Time{}
}
