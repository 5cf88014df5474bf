package api

// The limits of the scheduler's records of backups.
const (
	MaxBackupDestinations = 32
	MaxBackupBarriers     = 8
)

// BackupRefusal begins the error of a service that has ended because its command line does not fit the
// backups at its destination. Unlike other errors, it never ends without an administrator.
const BackupRefusal = "the service refuses to start: "

// BackupReport is what `shoal ctl backup` reports about the backups to one destination.
type BackupReport struct {
	// Destination is a path, or a URL with no other parameter than its endpoint.
	Destination string `json:"destination"`
	// IntervalSeconds is the time between two backups of a schedule; 0 for a single backup.
	IntervalSeconds float64 `json:"interval_seconds,omitempty"`
	// Backup is the timestamp of the last good backup; 0 if there is none, or the command does not know it yet.
	Backup uint64 `json:"backup_timestamp,omitempty"`
	// Log is set if a log of changes is kept. It is durable up to the timestamp Checkpoint, and Gap is the cause
	// of its first gap.
	Log        bool   `json:"log,omitempty"`
	Checkpoint uint64 `json:"checkpoint_timestamp,omitempty"`
	Gap        string `json:"gap,omitempty"`
	// Error describes what fails at present.
	Error string `json:"error,omitempty"`
	// Barriers are the names of the barriers that the command may have set.
	Barriers []string `json:"barriers,omitempty"`
}

// Backup is the scheduler's record of a destination. The scheduler computes the ages, so they also grow after
// the command has died.
type Backup struct {
	BackupReport
	// AgeSeconds is the age of the last good backup, or of the record if there is none.
	AgeSeconds float64 `json:"age_seconds"`
	// Overdue is set if a schedule has had no good backup for one and a half intervals.
	Overdue bool `json:"overdue,omitempty"`
	// LagSeconds is the age of the log's checkpoint. Log is false once the log of a single backup cannot
	// continue.
	LagSeconds float64 `json:"lag_seconds,omitempty"`
}

// ForgetBackup is a request to remove the record of a destination, and its barriers.
type ForgetBackup struct {
	Destination string `json:"destination"`
}
