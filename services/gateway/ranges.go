package gateway

import (
	"bytes"
	"cmp"
	"net/http"
	"net/url"
	"strconv"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// maxRangeBody has room for the longest bounds with JSON's escapes.
const maxRangeBody = 1 << 20

// rangeBody selects keys in the body of a POST, because proxies refuse a URL with long keys.
type rangeBody struct {
	Prefix *string `json:"prefix"`
	Start  *string `json:"start"`
	End    *string `json:"end"`
	Cursor *string `json:"cursor"`
	// All confirms that a deletion has no bounds.
	All bool `json:"all"`
}

// readRange adds the fields of the call's body to its parameters, and returns rangeBody.All.
func (c *call) readRange() (all bool) {
	c.requireJSON()
	if c.params.err != nil {
		return false
	}
	text, err := c.readBody(maxRangeBody)
	c.params.fail(err)
	return c.params.addRange(text)
}

func (p *params) addRange(text []byte) (all bool) {
	var b rangeBody
	text = bytes.TrimPrefix(text, []byte(byteOrderMark))
	if err := cmp.Or(form.CheckJSON(text), decode(text, &b)); err != nil {
		p.invalid(`the body is not {"prefix":…,"start":…,"end":…,"cursor":…}: %.300s`, err)
	}
	if p.values == nil {
		p.values = url.Values{}
	}
	for name, field := range map[string]*string{"prefix": b.Prefix, "start": b.Start, "end": b.End, "cursor": b.Cursor} {
		if field != nil {
			p.values.Set(name, *field)
		}
	}
	return b.All
}

// deleteRange serves /delete_range. The answer has a cursor, so that the next request need not scan the
// deleted keys again.
func (c *call) deleteRange() error {
	p, all := &c.params, c.readRange()
	asked := p.keyRange()
	if len(asked.Start)+len(asked.End) == 0 && !all { // perhaps from a variable that is not set
		p.invalid(`the range has all keys: give a prefix, a start or an end, or confirm it with "all":true`)
	}
	for _, header := range []string{"Idempotency-Key", "If-Match", "If-None-Match"} {
		if c.r.Header[header] != nil {
			p.invalid("delete_range takes no %s: the parameter until makes it safe to repeat", header)
		}
	}
	until := p.timestamp("until", p.values.Get("until"), p.has("until"))
	q := kvclient.Scan{Range: asked}
	if p.has("cursor") {
		p.resume(&q, kvclient.Level{})
	}
	if err := c.open(need{write: true, scans: []keyrange.Range{asked}}); err != nil {
		return err
	}
	n, last, err := c.deleteFirst(q.Range, until)
	if err != nil {
		return c.countUndetermined(err)
	}
	next := ""
	if last != nil {
		next = cursor{Last: last}.String()
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"deleted":` + strconv.Itoa(n) + `,"cursor":` + quotedOrNull(next) + "}\n")
	return nil
}

func (c *call) deleteFirst(r keyrange.Range, until uint64) (n int, last []byte, err error) {
	if until == 0 {
		return c.client.DeleteFirst(c.limited(), r, c.hold)
	}
	return c.client.DeleteFirstUntil(c.limited(), r, until, c.hold)
}
