package mvcc

import "bytes"

// backward reads the records of a reverse scan. Such a scan meets the oldest record of a key first, but a
// Reader begins at the newest one. To turn the iterator around costs two seeks for each key. So the scan
// copies the records while it steps over them, and seeks only for keys with many records.
type backward struct {
	walk
	copied copiedRecords
	// seeks is the number of further keys whose records are not copied. The neighbours of a key with many
	// records usually have many too, and the steps would be wasted.
	seeks int
}

// recordsOf passes the records of the scan's next key, and returns a cursor that has them.
func (b *backward) recordsOf(key []byte) cursor {
	b.copied.n = 0
	for {
		found := b.reach(key)
		switch {
		case !found || !bytes.HasPrefix(b.Key(), key):
			return &b.copied
		case b.seeks > 0:
			b.seeks--
			return b.lend(key)
		case b.copied.n == jumpAfter:
			b.seeks = jumpAfter
			return b.lend(key)
		}
		b.copied.add(b.Key(), b.Value())
		b.pass()
	}
}

// lend returns the iterator itself. The Reader moves it, so the scan continues with a seek below the key.
func (b *backward) lend(key []byte) cursor {
	b.state, b.from = mustSeek, append(b.from[:0], key...)
	return b.Iterator
}

// copiedRecords is a cursor over the n records of one key, which are added from the oldest to the newest.
type copiedRecords struct {
	records [jumpAfter]struct{ key, value []byte }
	n, at   int
}

func (c *copiedRecords) add(key, value []byte) {
	r := &c.records[c.n]
	r.key, r.value = append(r.key[:0], key...), append(r.value[:0], value...)
	c.n++
}

func (c *copiedRecords) SeekGE(key []byte) bool {
	c.at = c.n - 1
	for c.at >= 0 && bytes.Compare(c.Key(), key) < 0 {
		c.at--
	}
	return c.at >= 0
}

func (c *copiedRecords) Next() bool {
	c.at--
	return c.at >= 0
}

func (c *copiedRecords) Key() []byte   { return c.records[c.at].key }
func (c *copiedRecords) Value() []byte { return c.records[c.at].value }
func (*copiedRecords) SetLimit([]byte) {}
