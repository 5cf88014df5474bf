package keyclient

import "github.com/shoal-kv/shoal/proto/atomicpb"

// sharedBytes is the size up to which the rows of a page share their memory. A program that keeps one value
// therefore keeps this much memory alive. Keys have separate memory, because programs often keep only those.
const sharedBytes = 8 << 10

// chunk is the unused part of the memory that rows share.
type chunk []byte

// clone copies the first of n strings of about the same size. The copy has no spare capacity, or an append to
// it would overwrite the next row.
func (c *chunk) clone(b []byte, n int) []byte {
	if len(b) > len(*c) || *c == nil {
		*c = make([]byte, max(len(b), min(n*len(b), sharedBytes)))
	}
	own := (*c)[:len(b):len(b)]
	*c = (*c)[copy(own, b):]
	return own
}

// decodedAtOnce is the number of rows that visitPage decodes in one step.
const decodedAtOnce = 64

// visitPage calls visit with copies of the first rows of a page without locks, step by step. It releases the
// page.
func (c *Client) visitPage(page *atomicpb.Page, limit int, visit func([]Row) (bool, error)) (more bool, err error) {
	if page.Release != nil {
		defer page.Release()
	}
	var keys, values chunk
	encoded, left := page.Rows(), min(page.Len(), limit)
	rows := make([]Row, min(left, decodedAtOnce))
	for left > 0 {
		rows = rows[:min(left, len(rows))]
		for i := range rows {
			key, value, commitTS, ok := encoded.Next()
			if !ok {
				return false, atomicpb.ErrPage
			}
			rows[i] = Row{Key: keys.clone(c.user(key), left), Value: values.clone(value, left), Version: commitTS}
			left--
		}
		if more, err = visit(rows); !more || err != nil {
			return false, err
		}
	}
	return true, nil
}
