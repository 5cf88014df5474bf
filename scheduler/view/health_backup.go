package view

import (
	"strings"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/oracle"
)

// logPatience is the age of a backup's changes beyond which its command has stopped or is stuck. The command
// moves its barrier once a minute.
const logPatience = 5 * time.Minute

// BackupLogLag returns the barrier of the `backup --log` that is furthest behind, and its age; 0 if there is
// none. The scheduler computes the age, so it also grows after the command has died, until the barrier
// expires.
func (v View) BackupLogLag() (barrier string, lag time.Duration) {
	at := v.Now()
	v.Read(func(m *machine.Term) {
		for _, b := range m.Barriers(at) {
			age := time.Duration((at.Timestamp-min(at.Timestamp, b.SafePoint))/oracle.MaxLogical) * time.Millisecond
			if strings.HasPrefix(b.ServiceID, api.BackupLogBarrier) && age > lag {
				barrier, lag = b.ServiceID, age
			}
		}
	})
	return barrier, lag
}

// backupLog adds a finding if the changes after a backup are not kept any more.
func (e *examination) backupLog(v View) {
	if barrier, lag := v.BackupLogLag(); lag > logPatience {
		e.find(api.Waits, v.Now().Now.Add(-lag), "shoal ctl gc",
			"run `shoal ctl backup --log` again, or if it was ended on purpose: `shoal ctl gc drop-barrier "+barrier+"`",
			"the log of a backup has stopped or is behind")
	}
}
