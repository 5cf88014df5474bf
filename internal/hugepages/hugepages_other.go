//go:build !linux

// Package hugepages (internal) moves the memory of this process into huge pages. Only Linux can do that.
package hugepages

import "context"

// Available reports whether this system lets Collapse help.
func Available() bool { return false }

// Collapse does nothing.
func Collapse(context.Context) error { return nil }
