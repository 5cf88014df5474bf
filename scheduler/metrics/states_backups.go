package metrics

import "github.com/shoal-kv/shoal/internal/timestamp"

// showBackups reports the destinations of backups. The alerts use the counts, so that they follow the same
// rules as the cluster's health, and do not depend on the clock of Prometheus.
func (t leader) showBackups(show show) {
	unix := func(ts uint64) float64 { return float64(timestamp.Physical(ts)) / 1000 }
	var overdue, gaps float64
	for _, b := range t.Backups() {
		show("shoal_backup_last_success_timestamp_seconds", unix(b.Backup), b.Destination)
		if b.Log {
			show("shoal_log_backup_checkpoint_timestamp_seconds", unix(b.Checkpoint), b.Destination)
		}
		overdue, gaps = overdue+truth(b.Overdue), gaps+truth(b.Log && b.Gap != "")
	}
	show("shoal_backups_overdue", overdue)
	show("shoal_log_backups_with_gap", gaps)
	show("shoal_log_backup_lag_seconds", t.BackupLogLag().Seconds())
}
