package files

import (
	"context"
	stderrors "errors"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/pingcap/errors"
)

// ErrGone means that a directory or file was deleted, moved or replaced while it was in use.
var ErrGone = errors.NewNoStackError("it was deleted, moved or replaced while in use, so nothing written there is safe")

// Pins detects that directories or files are gone. Writes and syncs of open files do not: they succeed after
// the files were deleted, and the data is lost when the process ends.
type Pins struct {
	// files stay open, so that no new file gets the inode of one of them.
	files []*os.File
}

// Pin opens the directories or files with these names. The caller must close the result.
func Pin(names ...string) (*Pins, error) {
	p := new(Pins)
	for _, name := range names {
		f, err := os.Open(name)
		if err != nil {
			p.Close()
			return nil, err
		}
		p.files = append(p.files, f)
	}
	return p, nil
}

// Check returns ErrGone, with the name, if a name no longer leads to what was pinned. It ignores other errors
// of the file system, which may pass, and which writes report.
func (p *Pins) Check() error {
	for _, f := range p.files {
		now, err := os.Stat(f.Name())
		gone := stderrors.Is(err, fs.ErrNotExist) || stderrors.Is(err, syscall.ENOTDIR) || stderrors.Is(err, syscall.ESTALE)
		if err == nil {
			pinned, err := f.Stat()
			gone = err == nil && !os.SameFile(pinned, now)
		}
		if gone {
			return errors.Annotate(ErrGone, f.Name())
		}
	}
	return nil
}

// checkEvery is the interval between two checks of Watch.
const checkEvery = 250 * time.Millisecond

// Watch calls Check repeatedly, and returns its first error. It returns nil when ctx ends.
func (p *Pins) Watch(ctx context.Context) error {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if err := p.Check(); err != nil {
			return err
		}
	}
}

// Close closes what is pinned.
func (p *Pins) Close() {
	for _, f := range p.files {
		_ = f.Close() // nothing was written
	}
}
