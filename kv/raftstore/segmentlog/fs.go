package segmentlog

import (
	"strings"

	"github.com/shoal-kv/shoal/internal/vfs"
)

// These names let programs outside of the module pass a file system to node.WithLogFS.
type (
	// FS is the file system of a log.
	FS = vfs.FS
	// File is a file of a log.
	File = vfs.File
)

// OS is the operating system's file system, with direct writes for segments.
type OS struct{ vfs.OS }

type osFile = vfs.OSFile

// Open implements FS.
func (o OS) Open(name string) (File, error) {
	f, err := o.OS.Open(name)
	if err != nil || !strings.HasSuffix(name, suffix) {
		return f, err
	}
	return openDirect(f.(osFile))
}

// durableWriter performs the steps of a synced batch together, which costs less CPU time (ring_linux.go).
type durableWriter interface {
	// writeDurably writes at most maxDurableWrite bytes to a segment, and makes these bytes durable, but no
	// earlier ones. Only then does it write the note. If it returns false without an error, any part of this may
	// have happened, and the caller must do all of it again. An error is final, like that of a sync.
	writeDurably(segment File, b []byte, at int64, note File, content noteBytes) (done bool, err error)
	close() error
}

// maxDurableWrite is the size of the largest batch for a durableWriter. Larger ones cost less as direct
// writes.
const maxDurableWrite = 64 << 10
