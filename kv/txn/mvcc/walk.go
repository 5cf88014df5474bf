package mvcc

import "github.com/shoal-kv/shoal/kv/engine"

// walk moves an iterator in one direction, and only as far as its caller needs.
type walk struct {
	engine.Iterator
	reverse bool
	state   walkState
	// from is the key of the next seek. An empty key means the beginning of the walk.
	from []byte
}

type walkState uint8

const (
	mustSeek walkState = iota
	mustStep
	atKey
	ended
)

// reach moves to the next key that was not passed yet. It returns false if there is none, and may do so if
// that key is beyond the limit (engine.Iterator.SetLimit).
func (w *walk) reach(limit []byte) bool {
	if w.state == atKey || w.state == ended {
		return w.state == atKey
	}
	w.SetLimit(limit)
	found := w.move()
	switch {
	case found:
		w.state = atKey
	case w.AtLimit():
		w.state = mustStep
	default:
		w.state = ended
	}
	return found
}

func (w *walk) move() bool {
	switch {
	case w.state == mustSeek && w.reverse:
		return w.SeekLT(w.from)
	case w.state == mustSeek:
		return w.SeekGE(w.from)
	case w.reverse:
		return w.Prev()
	}
	return w.Next()
}

// pass leaves the present key. Its Key and Value stay valid until the next reach.
func (w *walk) pass() { w.state = mustStep }
