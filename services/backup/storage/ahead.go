package storage

import (
	"context"
	"io"
	"sync"
)

// A reader of a backup's file asks for a few bytes at a time, and a request for each would take a round trip.
// So an object is fetched in windows, and those behind the present one are fetched in the background.
const (
	windowSize   = 4 << 20
	windowsAhead = 4
)

// window is a part of an object. data and err are valid once done is closed.
type window struct {
	done chan struct{}
	data []byte
	err  error
}

// ahead is a File whose reads are mostly sequential.
type ahead struct {
	ctx      context.Context
	cancel   context.CancelFunc
	fetching sync.WaitGroup
	fetch    func(ctx context.Context, p []byte, at int64) error
	size     int64
	windows  map[int64]*window
}

func readAhead(ctx context.Context, size int64, fetch func(ctx context.Context, p []byte, at int64) error) *ahead {
	a := &ahead{fetch: fetch, size: size, windows: make(map[int64]*window)}
	a.ctx, a.cancel = context.WithCancel(ctx)
	return a
}

func (a *ahead) Size() int64 { return a.size }

// ReadAt implements io.ReaderAt.
func (a *ahead) ReadAt(p []byte, at int64) (n int, err error) {
	for n < len(p) {
		if at < 0 || at >= a.size {
			return n, io.EOF
		}
		w := a.moveTo(at / windowSize)
		<-w.done
		if w.err != nil {
			return n, w.err
		}
		copied := copy(p[n:], w.data[at%windowSize:])
		n, at = n+copied, at+int64(copied)
	}
	return n, nil
}

// moveTo returns a window, and starts to fetch the next ones. The formats have a footer, which is read before
// the rows. So the last window is fetched with the first one, the last two are kept, and a read there drops
// no other.
func (a *ahead) moveTo(index int64) *window {
	last := (a.size - 1) / windowSize
	for i := range a.windows {
		if index < last-1 && i < last-1 && (i < index-1 || i > index+windowsAhead) {
			delete(a.windows, i)
		}
	}
	for i := index; i <= min(index+windowsAhead, last); i++ {
		a.start(i)
	}
	a.start(last)
	return a.windows[index]
}

// start begins to fetch a window, unless it is there.
func (a *ahead) start(index int64) {
	if a.windows[index] != nil {
		return
	}
	w := &window{done: make(chan struct{}), data: make([]byte, min(windowSize, a.size-index*windowSize))}
	a.windows[index] = w
	a.fetching.Go(func() {
		defer close(w.done)
		w.err = a.fetch(a.ctx, w.data, index*windowSize)
	})
}

// Close ends the requests.
func (a *ahead) Close() error {
	a.cancel()
	a.fetching.Wait()
	return nil
}
