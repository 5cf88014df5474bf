package view

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

const (
	// maxLogLag is the age of a backup's changes beyond which its command has stopped or is stuck. An idle log
	// advances once a minute.
	maxLogLag = 5 * time.Minute
	// overdueAfter is the number of intervals after which a scheduled backup is overdue.
	overdueAfter = 1.5
)

// ageOf returns the age of a timestamp.
func ageOf(ts uint64, at machine.Now) time.Duration {
	return timestamp.Elapsed(ts, at.Timestamp)
}

// Backups returns the destinations of backups, the one with the newest data first.
func (v View) Backups() []api.Backup {
	at, all := v.Now(), []api.Backup{}
	v.Read(func(m *machine.Term) {
		for _, r := range m.Backups() {
			b := api.Backup{BackupReport: r.BackupReport, AgeSeconds: ageOf(cmp.Or(r.Backup, r.First), at).Seconds()}
			b.Overdue = r.IntervalSeconds > 0 && b.AgeSeconds > overdueAfter*r.IntervalSeconds
			if r.IntervalSeconds == 0 { // such a log was started by hand, and ends with its barrier
				b.Log = r.Log && slices.ContainsFunc(m.Barriers(at), func(held api.Barrier) bool {
					return isLog(held) && slices.Contains(r.Barriers, held.ServiceID)
				})
			}
			if b.Log && r.Backup > 0 { // a log begins with the first backup
				b.LagSeconds = ageOf(max(r.Checkpoint, r.Backup), at).Seconds()
			}
			all = append(all, b)
		}
	})
	slices.SortStableFunc(all, func(a, b api.Backup) int {
		return cmp.Compare(max(b.Backup, b.Checkpoint), max(a.Backup, a.Checkpoint))
	})
	return all
}

func isLog(b api.Barrier) bool { return strings.HasPrefix(b.ServiceID, api.BackupLogBarrier) }

// singleLogLag returns the barrier that is furthest behind among the logs of single backups, and its age; 0
// if there is none.
func (v View) singleLogLag(backups []api.Backup) (barrier string, lag time.Duration) {
	at := v.Now()
	v.Read(func(m *machine.Term) {
		for _, held := range m.Barriers(at) {
			scheduled := slices.ContainsFunc(backups, func(b api.Backup) bool {
				return b.IntervalSeconds > 0 && slices.Contains(b.Barriers, held.ServiceID)
			})
			if age := ageOf(held.SafePoint, at); isLog(held) && !scheduled && age > lag {
				barrier, lag = held.ServiceID, age
			}
		}
	})
	return barrier, lag
}

// BackupLogLag returns the age of the log that is furthest behind; 0 if there is none.
func (v View) BackupLogLag() time.Duration {
	backups := v.Backups()
	_, lag := v.singleLogLag(backups)
	for _, b := range backups {
		if b.IntervalSeconds > 0 {
			lag = max(lag, seconds(b.LagSeconds))
		}
	}
	return lag
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// backups adds the destinations, and findings for those whose backups or logs have stopped.
func (e *examination) backups(v View) {
	now := v.Now().Now
	e.Backups = v.Backups()
	for _, b := range e.Backups {
		const next = "shoal ctl health -o json"
		do := "look at the log of `shoal ctl backup --every`, and start it if it does not run. " +
			"If it was ended on purpose: `shoal ctl backup " + b.Destination + " --forget`"
		if strings.HasPrefix(b.Error, api.BackupRefusal) {
			e.find(api.Waits, time.Time{}, next, do, "a backup service for %s refuses to start", b.Destination)
		}
		if b.Overdue {
			e.find(api.Waits, now.Add(-seconds(b.AgeSeconds)), next, do, "the backup to %s is overdue", b.Destination)
		}
		if b.IntervalSeconds > 0 && seconds(b.LagSeconds) > maxLogLag {
			e.find(api.Waits, now.Add(-seconds(b.LagSeconds)), next, do, "the log of the backup to %s has stopped or is behind",
				b.Destination)
		}
		if b.Log && b.Gap != "" {
			e.find(api.Waits, time.Time{}, next, "make another backup; a schedule makes one within an hour",
				"the log of the backup to %s lacks %s", b.Destination, b.Gap)
		}
	}
	if barrier, lag := v.singleLogLag(e.Backups); lag > maxLogLag {
		e.find(api.Waits, now.Add(-lag), "shoal ctl gc",
			"run `shoal ctl backup --log` again, or if it was ended on purpose: `shoal ctl gc drop-barrier "+barrier+"`",
			"the log of a backup has stopped or is behind")
	}
}
