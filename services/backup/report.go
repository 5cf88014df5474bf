package backup

import (
	"context"
	stderrors "errors"
	"net/http"
	"time"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// reportEvery is how often a running command reports to the scheduler, and reportTimeout limits a report.
const reportEvery, reportTimeout = 30 * time.Second, 2 * time.Second

// Report tells the scheduler how far the backups to a destination are, and reports whether another attempt is
// unnecessary. A failed report never fails a backup: health then shows an age that is too high.
func (c *Cluster) Report(ctx context.Context, r api.BackupReport) bool {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	err := c.pd.ReportBackup(ctx, r)
	var refused *pdapi.Error
	return err == nil || stderrors.As(err, &refused) && refused.Code < http.StatusInternalServerError
}

// Reporter reports the state of a single backup and of its log.
type Reporter struct {
	cluster *Cluster
	report  api.BackupReport
	sent    time.Time
}

// NewReporter returns the reporter of a complete backup.
func NewReporter(c *Cluster, destination string, m *Manifest) *Reporter {
	return &Reporter{cluster: c, report: api.BackupReport{
		Destination: destination, Backup: m.Moment(),
		Barriers: []string{barrierOf(m.ID), m.LogBarrier()},
	}}
}

// Send reports the present state.
func (r *Reporter) Send(ctx context.Context) {
	r.sent = time.Now()
	r.cluster.Report(ctx, r.report)
}

// Log records the state of the log, and reports it if that is due.
func (r *Reporter) Log(ctx context.Context, state LogState) {
	gap := r.report.Gap
	if r.report.Log, r.report.Checkpoint = true, state.End; state.Gap != nil {
		r.report.Gap = state.Gap.Cause
	}
	if gap != r.report.Gap || time.Since(r.sent) > reportEvery {
		r.Send(ctx)
	}
}

// ReportRefusal records that a service cannot start. Without any report, no alert would miss its backups.
func ReportRefusal(ctx context.Context, pd *pdapi.Client, destination string, every time.Duration, why error) error {
	return pd.ReportBackup(ctx, api.BackupReport{
		Destination: destination, IntervalSeconds: every.Seconds(), Error: api.BackupRefusal + why.Error(),
	})
}
