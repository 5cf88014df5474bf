//go:build !unix

package daemon

import "io"

// Hold does nothing here: the engine and etcd lock their own directories.
func Hold(string, string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Holder does not know any process here.
func Holder(string, string) int { return 0 }
