//go:build !unix

package rpc

// OpenFiles returns the number of files that this process may have open. This system has no such limit.
func OpenFiles() int { return 1 << 30 }
