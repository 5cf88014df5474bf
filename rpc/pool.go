package rpc

import (
	"math/bits"
	"sync"

	"google.golang.org/grpc/mem"
)

// buffers contains the memory of messages and of grpc's frames, for all connections of the process. It
// differs from grpc's own pool in two ways. It does not clear buffers, because each is written completely
// before it is read. And it has more sizes: in grpc's pool a message of 33 KiB uses, and clears, a MiB.
var buffers mem.BufferPool = new(bufferPool)

// Buffers returns this pool, for the short-lived copies of large messages. A new buffer costs several times
// as much as filling a used one: the runtime clears it, the kernel maps its pages, and the collector runs
// sooner.
func Buffers() mem.BufferPool { return buffers }

// MaxPooled is the size up to which callers should use Buffers. A buffer may have twice the requested size,
// which the limits of queues do not count.
const MaxPooled = 1 << 20

// smallestBuffer and largestBuffer are the sizes of pooled buffers, as powers of two.
const smallestBuffer, largestBuffer = 8, 24

// bufferPool stores buffers by capacity, which is a power of two.
type bufferPool struct {
	sizes [largestBuffer + 1]sync.Pool
}

// Get returns a buffer of n bytes with arbitrary content.
func (p *bufferPool) Get(n int) *[]byte {
	size := max(bits.Len(uint(max(n, 1)-1)), smallestBuffer)
	if size > largestBuffer {
		b := make([]byte, n)
		return &b
	}
	if b, ok := p.sizes[size].Get().(*[]byte); ok {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, 1<<size)
	return &b
}

// Put returns a buffer to the pool if its size is pooled.
func (p *bufferPool) Put(b *[]byte) {
	c := uint(cap(*b))
	if size := bits.Len(c) - 1; size >= smallestBuffer && size <= largestBuffer && c == 1<<size {
		p.sizes[size].Put(b)
	}
}
