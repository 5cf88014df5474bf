package gateway

import (
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
	"net/http"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Package kvclient has the rules of consumers. A client carries the state of its watch in a cursor, so the
// gateway keeps nothing for it.

// openConsumer is open for the routes of a consumer, and returns its name. Like a lease, a consumer needs a
// grant to write its keyspace.
func (c *call) openConsumer() (string, error) {
	name := string(c.pathKey)
	c.params.fail(api.CheckConsumerName(name))
	return name, c.open(need{write: true, keys: [][]byte{reservedKey}})
}

// reservedKey stands for the rows of consumers in a need.
var reservedKey = []byte(kvclient.ReceiptPrefix)

// takeConsumer serves POST. With an Idempotency-Key, a late copy of the request does not fence the watch of
// its own sender.
func (c *call) takeConsumer() (err error) {
	p := &c.params
	q := kvclient.Consumer{
		Session: rand.Uint64(), After: p.timestamp("from", p.values.Get("from"), p.has("from")),
		Hold: p.duration("hold", 0, api.MaxHold),
	}
	if receipt := c.receipt(); receipt != nil {
		sum := sha256.Sum256(receipt)
		q.Session = binary.BigEndian.Uint64(sum[:])
	}
	if q.Name, err = c.openConsumer(); err != nil {
		return err
	}
	at, err := c.client.TakeConsumer(c.limited(), q)
	if err != nil {
		return c.countUndetermined(err)
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"changes":[],"timestamp":` + jsonTimestamp(at.Timestamp) + `,"cursor":"` + at.String() + "\"}\n")
	return nil
}

func (c *call) deleteConsumer() error {
	name, err := c.openConsumer()
	if err == nil {
		_, err = c.client.DeleteConsumer(c.limited(), name)
	}
	if err == nil {
		c.begin(http.StatusNoContent, "")
	}
	return c.countUndetermined(err)
}

// resumeConsumer lets a watch continue at the parameter cursor, or at the ID of its last server-sent event.
func (w *watcher) resumeConsumer(lastEventID string) {
	text := w.params.values.Get("cursor")
	if lastEventID != "" {
		text = lastEventID
	}
	if w.params.has("from") {
		w.params.invalid("a watch has either from or the cursor of a consumer")
	}
	at, err := kvclient.ParseCursor(text)
	w.params.fail(err)
	w.consumer, w.at = &at, at.Timestamp
}

// advanceConsumer moves the cursor of a consumer, if the watcher is one, behind the changes of an event.
func (w *watcher) advanceConsumer(changes []change) (err error) {
	if w.consumer == nil {
		return nil
	}
	var first, last uint64
	for i := range changes {
		if c := &changes[i]; w.keys.Contains(c.Key) {
			if last = c.position; first == 0 {
				first = last
			}
		}
	}
	*w.consumer, err = w.client.Advance(w.limited(), *w.consumer, first, last, w.at)
	if errcode.Of(err) == errcode.Conflict { // the row is locked, and the watch has written nothing
		return errcode.Errorf(errcode.Unavailable, "%v", err)
	}
	return err
}

func parseAck(text []byte, _ form.Form) (kvclient.Cursor, error) {
	var cursor string
	if err := decode(text, &cursor); err != nil {
		return kvclient.Cursor{}, err
	}
	return kvclient.ParseCursor(cursor)
}
