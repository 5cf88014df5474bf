package atomicpb

import "sync"

var pages = sync.Pool{New: func() any { return new(Page) }}

// maxPooledPage is the greatest memory of a page that is used again.
const maxPooledPage = 1 << 20

// NewPage returns an empty page.
func NewPage() *Page {
	p := pages.Get().(*Page)
	p.Reset()
	return p
}

// Free keeps the memory of a page from NewPage for a later one. Nothing may refer to the page any more.
func (p *Page) Free() {
	if cap(p.Body) <= maxPooledPage {
		pages.Put(p)
	}
}
