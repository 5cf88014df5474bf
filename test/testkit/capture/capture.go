// Package capture (internal) collects output that a test reads while other goroutines write it.
package capture

import (
	"strings"
	"sync"
)

// Buffer is a writer that is safe for concurrent use. The zero value is empty.
type Buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write implements io.Writer.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// Sync lets a logger write to the buffer.
func (*Buffer) Sync() error { return nil }

// String returns everything that was written.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
