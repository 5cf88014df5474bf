package cluster

import "math"

// Load is a region's estimated size, and its traffic since the previous heartbeat in bytes and keys.
type Load struct {
	Size, Keys                uint64
	BytesWritten, KeysWritten uint64
	BytesRead, KeysRead       uint64
	// Reads counts the gets and scans.
	Reads uint64
	// Seconds is the time span of the traffic; 0 if the report does not contain it.
	Seconds uint64
}

// Rate is traffic per second.
type Rate struct {
	Bytes uint32 `json:"bytes"`
	Keys  uint32 `json:"keys"`
}

// Flow is the weighted averages of a region's traffic, in which old values count less. The heats count the
// reports in which the traffic was high enough to list the region as hot, minus those in which it was not.
type Flow struct {
	Read, Write         Rate
	ReadHeat, WriteHeat uint8
}

const (
	// usualInterval replaces an interval that is missing in a report. memory is the time in seconds after which
	// the weight of a value has fallen to about a third.
	usualInterval = 60
	memory        = 120.0
	maxHeat       = 12
)

// The minimum traffic at which a region can count as hot.
var (
	hotRead  = Rate{Bytes: 8 << 10, Keys: 128}
	hotWrite = Rate{Bytes: 1 << 10, Keys: 32}
)

func (f Flow) after(l Load) Flow {
	seconds := float64(l.Seconds)
	if seconds == 0 {
		if l.BytesRead|l.KeysRead|l.BytesWritten|l.KeysWritten == 0 && f == (Flow{}) {
			return f
		}
		seconds = usualInterval
	}
	fresh := 1 - math.Exp(-seconds/memory)
	f.Read = f.Read.blend(l.BytesRead, l.KeysRead, seconds, fresh)
	f.Write = f.Write.blend(l.BytesWritten, l.KeysWritten, seconds, fresh)
	f.ReadHeat = warm(f.ReadHeat, f.Read.reaches(hotRead))
	f.WriteHeat = warm(f.WriteHeat, f.Write.reaches(hotWrite))
	return f
}

func (r Rate) blend(bytes, keys uint64, seconds, fresh float64) Rate {
	mix := func(old uint32, count uint64) uint32 {
		return uint32(min(math.MaxUint32, float64(old)*(1-fresh)+float64(count)/seconds*fresh))
	}
	return Rate{Bytes: mix(r.Bytes, bytes), Keys: mix(r.Keys, keys)}
}

func (r Rate) reaches(least Rate) bool { return r.Bytes >= least.Bytes || r.Keys >= least.Keys }

func warm(heat uint8, hot bool) uint8 {
	switch {
	case hot:
		return min(maxHeat, heat+1)
	case heat > 0:
		return heat - 1
	}
	return 0
}

// Sum is the traffic of many regions per second.
type Sum struct{ Bytes, Keys int64 }

func (s *Sum) add(r Rate, sign int) {
	s.Bytes += int64(sign) * int64(r.Bytes)
	s.Keys += int64(sign) * int64(r.Keys)
}
