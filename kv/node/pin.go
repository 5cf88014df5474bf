package node

import (
	"context"
	"os"
	"path/filepath"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// lastingFile is in the directories of pebble and of the segments, and is never replaced. If it is gone,
// somebody has emptied the directory.
const lastingFile = "SYNCED"

// pinned returns the names whose loss must stop the store.
func (e *engines) pinned() []string {
	if !e.onDisk() {
		return nil
	}
	names, dirs := []string{e.cfg.Storage.DataDir}, []string{stateDir}
	if e.raftEngine != nil {
		dirs = append(dirs, logDir)
	} else if e.logFS == nil {
		dirs = append(dirs, segmentDir)
	}
	for _, dir := range dirs {
		// An engine of WithEngine may have neither the directory nor the file.
		for _, name := range []string{e.inDataDir(dir), filepath.Join(e.inDataDir(dir), lastingFile)} {
			if _, err := os.Stat(name); err == nil {
				names = append(names, name)
			}
		}
	}
	return names
}

// watchDirectories stops the store if its data directory, or a part of it, is gone. The store would
// acknowledge writes that no disk keeps.
func (e *engines) watchDirectories(ctx context.Context, pins *files.Pins) {
	defer pins.Close()
	if err := pins.Watch(ctx); err != nil {
		e.fault.report(errors.Annotate(err, "the data directory"))
	}
}
