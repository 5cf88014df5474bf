package history

import (
	"encoding/hex"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
	"github.com/shoal-kv/shoal/scheduler/api"
)

const (
	// contentionSpan is how long the contended keys of a heartbeat count. They never reach a file.
	contentionSpan = 5 * time.Minute
	// contentionReports limits the number of heartbeats whose keys are kept. It is enough for 270 stores.
	contentionReports = 8192
)

// contentionReport has the contended keys of one heartbeat.
type contentionReport struct {
	at   time.Time
	keys []registration.ContendedKey
}

func (h *History) addContention(r Report) {
	if r.Activity == nil || len(r.Activity.Contended) == 0 {
		return
	}
	if len(h.contention) == contentionReports {
		h.contention = h.contention[1:]
	}
	h.contention = append(h.contention, contentionReport{r.At, r.Activity.Contended})
}

func (h *History) expireContention(now time.Time) {
	h.contention = slices.DeleteFunc(h.contention, func(r contentionReport) bool {
		return now.Sub(r.at).Abs() > contentionSpan
	})
}

// Contention returns the at most n keys at which transactions have lost the most time lately.
func (h *History) Contention(now time.Time, n int) api.Contention {
	h.mu.Lock()
	h.expireContention(now)
	reports := slices.Clone(h.contention)
	h.mu.Unlock()
	var sums registration.Contention
	for _, r := range reports {
		for _, k := range r.keys {
			sums.Add(k)
		}
	}
	c := api.Contention{Seconds: contentionSpan.Seconds(), Keys: []api.ContendedKey{}}
	for _, k := range sums.Take(n) {
		shown := api.ContendedKey{
			Key: hex.EncodeToString(k.Key), Truncated: k.Truncated, Redacted: k.Redacted, Region: k.Region,
			Conflicts: k.Conflicts, Waits: k.Waits, WaitedSeconds: k.Waited.Seconds(),
			Tags: k.Losers.Tags(), WinnerTags: k.Winners.Tags(),
		}
		if r := k.Range; r != nil {
			shown.Range = &api.ContendedRange{Start: hex.EncodeToString(r.Start), End: hex.EncodeToString(r.End)}
		}
		if k.Keyspace != usage.NoKeyspace {
			shown.KeyspaceID = &k.Keyspace
		}
		c.Keys = append(c.Keys, shown)
	}
	return c
}
