package pdapi

import (
	"context"
	"net/http"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// ReportBackup records how far the backups to a destination are.
func (c *Client) ReportBackup(ctx context.Context, r api.BackupReport) error {
	return c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/backups/report", r, new(string))
}

// ForgetBackup removes the record of a destination, and its barriers.
func (c *Client) ForgetBackup(ctx context.Context, destination string) error {
	body := api.ForgetBackup{Destination: destination}
	return c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/backups/forget", body, new(string))
}

// RecordRestore records that a restore has finished. Repeating it does no harm.
func (c *Client) RecordRestore(ctx context.Context, r api.Restored) error {
	return c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/backups/restored", r, nil)
}
