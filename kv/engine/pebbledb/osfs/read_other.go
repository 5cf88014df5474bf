//go:build !linux || !(amd64 || arm64) || race

package osfs

import "github.com/cockroachdb/pebble/v2/vfs"

// Default is Pebble's own file system here. On other platforms the system call differs, and the race
// detector's atomic operations need a processor.
var Default = vfs.Default
