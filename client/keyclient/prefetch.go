package keyclient

import (
	"bytes"
	"context"
	"slices"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// A long scan requests its next pages while its caller uses the present one. It requests several at once, for
// consecutive ranges whose boundaries it guesses (stride.go). A store reads these pages in parallel only on
// the cores that its other requests do not need (request.TimeSlices).

const (
	// A caller that reads a page of prefetchRows rows or more probably wants the next page too.
	prefetchRows = 1024
	// maxAhead limits the pages that a scan requests for guessed ranges. In addition, a scan may hold one page
	// for the remainder of a range, and the page that its caller is using.
	maxAhead = 4
)

// prefetches is the part of a walk that requests pages in advance.
type prefetches struct {
	// ahead has disjoint ranges, in the order of the scan.
	ahead []*prefetch
	// stride was measured on the last full page, and fullRows is the number of rows of that page.
	stride   stride
	fullRows int
}

// prefetch is a request in progress. end awaits or abandons its part.
type prefetch struct {
	asked keyrange.Range
	part  part
	end   func(wanted bool)
}

// cut divides a range at a key, in the order of the scan. ok is false unless both parts have keys.
func (w *walk) cut(r keyrange.Range, key []byte) (first, second keyrange.Range, ok bool) {
	first, second = keyrange.Range{Start: r.Start, End: key}, keyrange.Range{Start: key, End: r.End}
	if w.q.Reverse {
		first, second = second, first
	}
	return first, second, r.Contains(key) && !bytes.Equal(key, r.Start)
}

// bounds returns the bound at which the scan enters a range, and the one at which it leaves.
func (w *walk) bounds(r keyrange.Range) (first, last []byte) {
	if w.q.Reverse {
		return r.End, r.Start
	}
	return r.Start, r.End
}

// unasked returns the part of the remaining range that precedes the first request in progress. ok is false if
// that part is empty.
func (w *walk) unasked() (r keyrange.Range, ok bool) {
	if len(w.ahead) == 0 {
		return w.rest, true
	}
	begin, _ := w.bounds(w.ahead[0].asked)
	r, _, ok = w.cut(w.rest, begin)
	return r, ok
}

// next returns the next part.
func (w *walk) next(ctx context.Context) part {
	if r, ok := w.unasked(); ok {
		return w.fetch(ctx, r, w.q.Steps.Next(w.wanted, stepBytes))
	}
	p := w.ahead[0]
	w.ahead = slices.Delete(w.ahead, 0, 1)
	p.end(true)
	return p.part
}

// prefetchAfter requests the pages that follow one. full is set if that page has ended before its range.
func (w *walk) prefetchAfter(ctx context.Context, page *atomicpb.Page, full bool) {
	long := page.Has(atomicpb.Cut) || page.Len() >= prefetchRows
	switch {
	case w.wanted <= 0:
		return
	case long && full:
		w.stride, w.fullRows = newStride(sample(page)), page.Len()
	case page.Len() <= w.fullRows/4: // the guesses have become bad
		w.stride = stride{}
	}
	if !long && len(w.ahead) == 0 {
		return
	}
	r, ok := w.unasked()
	if len(w.ahead) > 0 {
		if ok {
			w.ahead = slices.Insert(w.ahead, 0, w.request(ctx, r))
		}
		_, end := w.bounds(w.ahead[len(w.ahead)-1].asked)
		_, r, ok = w.cut(w.rest, end)
	}
	for ok && len(w.ahead) < maxAhead {
		var asked keyrange.Range
		asked, r, ok = w.guess(r)
		if ok || len(w.ahead) == 0 {
			w.ahead = append(w.ahead, w.request(ctx, asked))
		}
	}
}

// guess cuts about one page off a range. If the scan must not guess, first is the whole range, and ok is
// false.
func (w *walk) guess(r keyrange.Range) (first, rest keyrange.Range, ok bool) {
	if w.wanted > (len(w.ahead)+2)*w.fullRows {
		begin, _ := w.bounds(r)
		if first, rest, ok = w.cut(r, w.stride.after(begin)); ok {
			return first, rest, true
		}
	}
	return r, rest, false
}

// sample returns keys from the first three quarters of a page. It omits the last quarter, because a guessed
// range that exceeds one page costs a further request.
func sample(page *atomicpb.Page) [][]byte {
	rows := page.Rows()
	keys := make([][]byte, 1+min(page.Len(), longestStep)*3/4)
	for i := range keys {
		keys[i], _, _, _ = rows.Next() // visitPage reports a malformed page
	}
	return keys
}

func (w *walk) request(ctx context.Context, r keyrange.Range) *prefetch {
	p, limit := &prefetch{asked: r}, w.q.Steps.Next(w.wanted, stepBytes)
	p.end = w.env.Beside(ctx, func(ctx context.Context) { p.part = w.fetch(ctx, r, limit) })
	return p
}

func (w *walk) abandon() {
	for _, p := range w.ahead {
		p.end(false)
	}
}
