package machine

import (
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// The commands that make backups report how far they are, and the term saves the last report for each
// destination. So a service that has died is missed, also by a later leader. A leader of an earlier release
// does not load these records, and leaves them alone.

const backupPrefix = "backups/"

// The limits of a record's texts, in bytes.
const maxBackupName, maxBackupError = 1024, 1024

// BackupRecord is the durable record of a destination.
type BackupRecord struct {
	api.BackupReport
	// First is the timestamp of the first report.
	First uint64 `json:"first_timestamp"`
}

// backups are the records by destination.
type backups map[string]BackupRecord

func backupKey(destination string) string {
	return backupPrefix + hex.EncodeToString([]byte(destination))
}

func (b backups) load(value []byte) error {
	var r BackupRecord
	if err := json.Unmarshal(value, &r); err != nil {
		return err
	}
	b[r.Destination] = r
	return nil
}

// Backups returns the records in the order of their destinations.
func (t *Term) Backups() (all []BackupRecord) {
	for _, destination := range slices.Sorted(maps.Keys(t.backups)) {
		all = append(all, t.backups[destination])
	}
	return all
}

func checkBackupReport(r *api.BackupReport) error {
	long := func(text string) bool { return len(text) > maxBackupName }
	switch {
	case r.Destination == "" || long(r.Destination) || long(r.Gap) || slices.ContainsFunc(r.Barriers, long):
		return errors.Errorf("a report needs a destination, and its names have at most %d bytes", maxBackupName)
	case len(r.Barriers) > api.MaxBackupBarriers:
		return errors.Errorf("a report has at most %d barriers", api.MaxBackupBarriers)
	case r.IntervalSeconds < 0:
		return errors.New("the interval must not be negative")
	}
	return nil
}

// ReportBackup saves a report. Timestamps that a command does not know yet, for example because it cannot
// reach its bucket, remain as they were. If there are too many destinations, the oldest single backup is
// forgotten.
func (t *Term) ReportBackup(r api.BackupReport, at Now) (*Save, error) {
	if err := checkBackupReport(&r); err != nil {
		return nil, err
	}
	r.Error = strings.ToValidUTF8(r.Error[:min(len(r.Error), maxBackupError)], "")
	next := BackupRecord{BackupReport: r, First: at.Timestamp}
	var ops []Op
	forgotten := ""
	if old, known := t.backups[r.Destination]; known {
		next.First, next.Backup = old.First, max(r.Backup, old.Backup)
		if r.Log && r.Checkpoint == 0 {
			next.Checkpoint, next.Gap = old.Checkpoint, old.Gap
		}
		if len(r.Barriers) == 0 {
			next.Barriers = old.Barriers
		}
	} else if len(t.backups) >= api.MaxBackupDestinations {
		if forgotten = t.oldestSingleBackup(); forgotten == "" {
			return nil, errors.Errorf("the scheduler knows %d schedules, and records no more: `shoal ctl backup URL --forget` removes one",
				api.MaxBackupDestinations)
		}
		ops = append(ops, Op{Key: backupKey(forgotten)})
	}
	return &Save{Ops: append(ops, Op{backupKey(r.Destination), mustJSON(next)}), take: func(time.Time) {
		delete(t.backups, forgotten)
		t.backups[r.Destination] = next
	}}, nil
}

// oldestSingleBackup returns the destination without a schedule whose data is oldest, or "".
func (t *Term) oldestSingleBackup() (destination string) {
	var oldest uint64
	for _, r := range t.Backups() {
		if at := max(r.Backup, r.Checkpoint); r.IntervalSeconds == 0 && (destination == "" || at < oldest) {
			destination, oldest = r.Destination, at
		}
	}
	return destination
}

// ForgetBackup removes the record of a destination.
func (t *Term) ForgetBackup(destination string) (*Save, error) {
	if _, known := t.backups[destination]; !known {
		return nil, errors.Errorf("no backup to %q is known: `shoal ctl health -o json` shows all", destination)
	}
	return &Save{Ops: []Op{{Key: backupKey(destination)}}, take: func(time.Time) { delete(t.backups, destination) }}, nil
}

// backupRenewedBy is the time after which a backup that does not renew its barrier counts as interrupted. The
// command renews it once a minute.
const backupRenewedBy = 3 * time.Minute

// InterruptedBackups returns the barriers of interrupted backups that keep versions beyond their life time.
// A complete backup may keep its barrier on purpose, but it has then been reported.
func (t *Term) InterruptedBackups(at Now) (list []api.Barrier) {
	records := t.Backups()
	for _, b := range t.Barriers(at) {
		complete := slices.ContainsFunc(records, func(r BackupRecord) bool {
			return r.Backup >= b.SafePoint && slices.Contains(r.Barriers, b.ServiceID)
		})
		renewed := t.TTL(b, at) > int64((api.BackupFor-backupRenewedBy)/time.Second)
		if strings.HasPrefix(b.ServiceID, api.BackupBarrier) && !complete && !renewed &&
			b.SafePoint+timestamp.Span(t.LifeTime()) < at.Timestamp {
			list = append(list, b)
		}
	}
	return list
}
