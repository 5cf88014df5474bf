//go:build !linux

package spill

// freeSpace assumes a small disk.
func freeSpace(string) int64 { return 8 << 30 }
