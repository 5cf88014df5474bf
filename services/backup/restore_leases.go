package backup

import (
	"context"
	stderrors "errors"
	"net/http"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// suspendLeases precedes the first row of a restore. No lease expires or is renewed until the restore's mark
// is gone, because that would change the checksum. The cluster's timestamps rise above those of the backup,
// so that no key gets a lower version than it had: versions are fencing tokens.
func (r *restoring) suspendLeases(ctx context.Context) error {
	q := api.SuspendLeases{Above: lease.RestoreAbove(max(r.chain[len(r.chain)-1].Timestamp, r.Until))}
	for _, s := range r.targets() {
		if s.data == registration.TxnData {
			q.Keyspaces = append(q.Keyspaces, s.keyspace)
		}
	}
	if len(q.Keyspaces) == 0 {
		return nil
	}
	err := r.pd.SuspendLeases(ctx, q)
	if refused, ok := stderrors.AsType[*pdapi.Error](err); ok && refused.Code == http.StatusNotFound {
		r.Step("the scheduler is of a release without leases, so no restored key of a transaction will expire")
		return nil
	}
	return err
}

// resumeLeases follows the removal of a restore's mark.
func (c *Cluster) resumeLeases(ctx context.Context) {
	_ = c.pd.ResumeLeases(ctx) // the scheduler notices the removal by itself a moment later
}
