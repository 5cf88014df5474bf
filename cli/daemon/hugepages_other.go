//go:build !linux

package daemon

// HugePages does nothing here: this kernel decides by itself.
type HugePages struct{}

// UseHugePages does nothing.
func UseHugePages(int) *HugePages { return new(HugePages) }

// Rest does nothing.
func (*HugePages) Rest(bool) {}
