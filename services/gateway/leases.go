package gateway

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// maxGrantBody limits the body of POST /leases.
const maxGrantBody = 1 << 20

// leaseResource returns the resource of a path below leases/, or "", and the ID in the path.
func leaseResource(below string) (resource, id string) {
	switch id, action, hasAction := strings.Cut(below, "/"); {
	case !hasAction:
		return "leases/{id}", id
	case action == "renew":
		return "leases/{id}/renew", id
	}
	return "", ""
}

// leaseID parses the ID of a lease; it returns 0 if the ID is not present.
func (p *params) leaseID(text string, present bool) lease.ID {
	if !present {
		return 0
	}
	id, err := lease.ParseID(text)
	if err != nil {
		p.invalid("%v", err)
	}
	return id
}

// parseTTL parses the field ttl of a body.
func parseTTL(text string) (time.Duration, error) {
	ttl, err := time.ParseDuration(text)
	if err != nil {
		return 0, errors.Errorf("ttl is %.100q; it must be a time such as 30s", text)
	}
	return ttl, lease.CheckTTL(ttl)
}

// expiry has the fields of a put that let its key expire.
type expiry struct {
	Lease *string `json:"lease"`
	TTL   *string `json:"ttl"`
}

func (e expiry) parse() (id lease.ID, seconds uint64, err error) {
	var ttl time.Duration
	if e.Lease != nil {
		id, err = lease.ParseID(*e.Lease)
	}
	if e.TTL != nil && err == nil {
		ttl, err = parseTTL(*e.TTL)
	}
	return id, uint64(ttl / time.Second), err
}

// openLeases is open for the routes of leases, and returns the ID in the path, if there is one. A grant for
// transactions covers their whole keyspace, so a caller that may access a lease's row may also access the
// lease's keys.
func (c *call) openLeases(write bool) (lease.ID, error) {
	id := c.params.leaseID(string(c.pathKey), c.pathKey != nil)
	return id, c.open(need{write: write, keys: [][]byte{lease.RowKey(id)}})
}

// writeLease writes the fields of a lease, without the closing brace of the JSON object.
func (c *call) writeLease(l lease.Info) {
	c.write(fmt.Sprintf(`{"id":"%s","ttl":"%ds","remaining_ms":%d`, l.ID, l.TTL/time.Second, l.Remaining.Milliseconds()))
	if l.Restored {
		c.write(`,"restored":true`)
	}
}

func (c *call) answerLease(l lease.Info, err error) error {
	if err == nil {
		c.begin(http.StatusOK, jsonType)
		c.writeLease(l)
		c.write("}\n")
	}
	return c.countUndetermined(err)
}

func (c *call) grantLease() error {
	c.requireJSON()
	if _, err := c.openLeases(true); err != nil {
		return err
	}
	body, err := c.readBody(maxGrantBody)
	if err != nil {
		return err
	}
	var fields struct {
		TTL string `json:"ttl"`
	}
	if err := decode(bytes.TrimPrefix(body, []byte(byteOrderMark)), &fields); err != nil {
		return errcode.Errorf(errcode.Invalid, `the body is not {"ttl":"30s"}: %.300s`, err)
	}
	ttl, err := parseTTL(fields.TTL)
	if err != nil {
		return errcode.Errorf(errcode.Invalid, "%v", err)
	}
	return c.answerLease(c.client.Grant(c.limited(), ttl))
}

func (c *call) renewLease() error {
	id, err := c.openLeases(true)
	if err != nil {
		return err
	}
	return c.answerLease(c.client.Renew(c.limited(), id))
}

func (c *call) revokeLease() error {
	id, err := c.openLeases(true)
	if err != nil {
		return err
	}
	if err := c.client.Revoke(c.limited(), id); err != nil {
		return c.countUndetermined(err)
	}
	c.begin(http.StatusNoContent, "")
	return nil
}

func (c *call) showLease() error {
	id, err := c.openLeases(false)
	if err == nil {
		err = c.hold(kvclient.MaxBytes / 2) // it reads the values of the keys, a part at a time
	}
	if err != nil {
		return err
	}
	l, keys, err := c.client.Lease(c.limited(), id)
	if err != nil {
		return err
	}
	c.begin(http.StatusOK, jsonType)
	c.writeLease(l)
	c.write(`,"keys":`)
	format := rowFormat{encoding: c.params.encoding}
	writeList(c.w, len(keys), func(i int) { format.write(c.w, &kvclient.Row{Key: keys[i]}) })
	c.write("}\n")
	return nil
}

func (c *call) listLeases() error {
	p := &c.params
	after, limit := p.leaseID(p.values.Get("cursor"), p.has("cursor")), p.limit()
	_, err := c.openLeases(false)
	if err == nil {
		err = c.hold(limit * (&kvclient.Row{Key: lease.RowKey(after)}).Memory())
	}
	if err != nil {
		return err
	}
	page, next, err := c.client.Leases(c.limited(), after, limit)
	if err != nil {
		return err
	}
	cursor := ""
	if next != 0 {
		cursor = next.String()
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"leases":`)
	writeList(c.w, len(page), func(i int) {
		c.writeLease(page[i])
		c.write("}")
	})
	c.write(`,"cursor":` + quotedOrNull(cursor) + "}\n")
	return nil
}
