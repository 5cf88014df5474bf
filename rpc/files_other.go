//go:build !unix

package rpc

// openFiles returns the number of files that this process may have open. This system has no such limit.
func openFiles() int { return 1 << 30 }
