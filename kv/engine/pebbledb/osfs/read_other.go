//go:build !linux || !(amd64 || arm64)

package osfs

import "github.com/cockroachdb/pebble/v2/vfs"

// Default is Pebble's own file system here, because the system call differs.
var Default = vfs.Default
