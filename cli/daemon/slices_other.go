//go:build !linux

package daemon

// UseShortSlices does nothing: this kernel decides by itself.
func UseShortSlices() {}
