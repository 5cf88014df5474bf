package replica

import (
	"path/filepath"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// watchDirectory makes the host fail if its data directory, or a part of it, is gone. Otherwise the host
// would acknowledge commands that no disk keeps.
func (h *Host) watchDirectory() error {
	if h.cfg.InMemory {
		return nil
	}
	log := filepath.Join(h.cfg.Dir, "raft-log")
	// SYNCED is never replaced, so its loss shows that somebody has emptied the log's directory.
	pins, err := files.Pin(h.cfg.Dir, filepath.Join(h.cfg.Dir, "data"), log, filepath.Join(log, "SYNCED"))
	if err != nil {
		return err
	}
	h.running.Go(func() {
		defer pins.Close()
		if err := pins.Watch(h.ctx); err != nil {
			h.store.Fail(errors.Annotate(err, "the data directory"))
		}
	})
	return nil
}
