//go:build !linux

package files

// SetDirect reports that direct writes are not available: only Linux has them.
func SetDirect(uintptr, bool) bool { return false }
