package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// A cluster that is being restored has only a part of its rows, and a backup of them would pass every check.
// So no backup is made while all of its keys are being restored. The restore of one keyspace must not stop
// the backups of the others, so their manifest only records it. The restore of a prefix does not count: it
// commits ordinary transactions, like any client.

// restoringError means that all keys of a backup are being restored.
type restoringError struct{ mark mark }

func (e restoringError) Error() string {
	if e.mark.String() == api.StandbyBarrier {
		return "the cluster is a standby, and can be backed up only after `shoal ctl promote`"
	}
	return fmt.Sprintf("a restore has not ended, so a backup would lack rows: finish the restore, or give it up with "+
		"`shoal ctl gc drop-barrier %s`", e.mark)
}

// restoresInto returns the keyspaces that are being restored among those of a backup, or a restoringError.
// only is the backup's Options.Keyspace.
func (c *Cluster) restoresInto(ctx context.Context, only string) (keyspaces []string, err error) {
	marks, err := c.marks(ctx, func(m mark) bool { return m.from == "" && m.overlaps(mark{keyspace: only}) })
	for _, m := range marks {
		if m.keyspace == "" || m.keyspace == only {
			return nil, restoringError{m}
		}
		keyspaces = append(keyspaces, m.keyspace)
	}
	return keyspaces, err
}

// noteRestores records the restores that run beside a backup that has begun.
func (w *writing) noteRestores(ctx context.Context) error {
	keyspaces, err := w.restoresInto(ctx, w.Keyspace)
	if _, all := err.(restoringError); all {
		return hopelessError{errors.Errorf("a restore has begun during the backup in %s: delete the backup, and start "+
			"a new one after the restore", w.place)}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.manifest.Restoring = slices.Compact(slices.Sorted(slices.Values(append(keyspaces, w.manifest.Restoring...))))
	return err
}

// Partial returns a warning if keyspaces were being restored during the backup, and otherwise "".
func (m *Manifest) Partial() string {
	if len(m.Restoring) == 0 {
		return ""
	}
	return fmt.Sprintf("the backup in %s may lack rows of keyspaces that were being restored: %s", m.place, some(m.Restoring))
}
