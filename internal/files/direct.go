package files

import "unsafe"

// DirectUnit is the alignment of the memory, offset and length of a direct write; see SetDirect.
const DirectUnit = 4096

// AlignedBuffer returns n bytes for direct writes.
func AlignedBuffer(n int) []byte {
	b := make([]byte, n+DirectUnit)
	past := int(uintptr(unsafe.Pointer(unsafe.SliceData(b))) % DirectUnit)
	return b[DirectUnit-past:][:n:n]
}
