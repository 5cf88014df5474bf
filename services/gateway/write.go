package gateway

import (
	"context"
	"mime"
	"net/http"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// maxIdempotencyKey limits the length of the header.
const maxIdempotencyKey = 255

// writeKey serves PUT and DELETE.
func (c *call) writeKey() error {
	op := kvclient.Op{Kind: kvclient.Delete, Key: c.key()}
	r := &kvclient.Request{Checks: c.conditions(op.Key), TTL: c.params.ttl(), Receipt: c.receipt()}
	op.Lease = c.params.leaseID(c.params.values.Get("lease"), c.params.has("lease"))
	wait := c.params.lockWait()
	err := c.open(need{write: true, keys: [][]byte{op.Key}})
	if err != nil {
		return err
	}
	if c.r.Method == http.MethodPut {
		op.Kind = kvclient.Put
		if op.Value, err = c.readBody(kvclient.MaxBytes); err != nil {
			return err
		}
	}
	r.Ops = []kvclient.Op{op}
	var res kvclient.Result
	if c.params.has("wait") {
		res, err = c.lock(r, wait)
	} else {
		if takesLock(r) {
			r.Locking = kvclient.Once
		}
		res, err = c.apply(r, kvclient.Level{})
	}
	if err != nil {
		return err
	}
	if version := res.Rows[0].Version; version != "" {
		c.w.Header().Set("ETag", `"`+version+`"`)
	}
	c.begin(http.StatusNoContent, "")
	return nil
}

// conditions returns the checks of the headers If-Match and If-None-Match.
func (c *call) conditions(key []byte) []kvclient.Check {
	switch match, none := c.entityTags("If-Match"), c.entityTags("If-None-Match"); {
	case len(match)+len(none) == 0:
	case len(match)+len(none) > 1 || len(none) == 1 && none[0] != "*":
		c.params.invalid("a write takes either If-Match with one version or *, or If-None-Match: *")
	case len(none) == 1:
		return []kvclient.Check{{Key: key, Condition: kvclient.Absent}}
	case match[0] == "*":
		return []kvclient.Check{{Key: key, Condition: kvclient.Exists}}
	default:
		return []kvclient.Check{{Key: key, Condition: kvclient.HasVersion, Version: match[0]}}
	}
	return nil
}

// receipt returns the key of the request's receipt, or nil if it has no Idempotency-Key.
func (c *call) receipt() []byte {
	keys := c.r.Header["Idempotency-Key"]
	if keys == nil {
		return nil
	}
	if len(keys) > 1 || keys[0] == "" || len(keys[0]) > maxIdempotencyKey {
		c.params.invalid("there must be one Idempotency-Key of 1 to %d bytes, such as a UUID", maxIdempotencyKey)
	}
	return kvclient.ReceiptKey(c.name, keys[0])
}

// apply performs a request. level is for one without writes.
func (c *call) apply(r *kvclient.Request, level kvclient.Level) (res kvclient.Result, err error) {
	var ctx context.Context
	switch {
	case r.TTL > 0 && c.client.Raw() && !c.expires():
		err = errcode.Errorf(errcode.Unsupported, "a ttl needs raw keys in a keyspace, or stores with storage.enable-ttl")
	case c.client.Raw() && c.route == "POST atomic":
		err = errcode.Errorf(errcode.Unsupported, "raw keys have no transactions: use If-Match for one key, or /batch")
	case r.Writes():
		ctx = c.limited()
	default:
		ctx, r.Snapshot, err = c.snapshot(level)
	}
	if err != nil {
		return res, err
	}
	r.Admit = c.hold
	res, err = c.client.Apply(ctx, r)
	c.setTimestamp(res.Timestamp)
	return res, c.countUndetermined(err)
}

// countUndetermined counts an undetermined error in the metrics, and returns err unchanged.
func (c *call) countUndetermined(err error) error {
	if errcode.Of(err) == errcode.Undetermined {
		c.gateway.metrics.undetermined.Inc()
	}
	return err
}

// requireJSON requires a Content-Type that an HTML form on a foreign page cannot send.
func (c *call) requireJSON() {
	if kind, _, _ := mime.ParseMediaType(c.r.Header.Get("Content-Type")); kind != jsonType {
		c.params.invalid("a POST needs the header Content-Type: application/json; curl sets it with --json")
	}
}

// readRequest parses the body of a POST.
func (c *call) readRequest() (*kvclient.Request, error) {
	c.requireJSON()
	if c.r.Header["If-Match"] != nil || c.r.Header["If-None-Match"] != nil {
		c.params.invalid("If-Match and If-None-Match are for /keys; /atomic has checks")
	}
	receipt, ttl := c.receipt(), c.params.ttl()
	if c.params.err != nil {
		return nil, c.params.err
	}
	body, err := c.readBody(maxBody)
	if err != nil {
		return nil, err
	}
	r, err := parseBody(body, c.params.encoding)
	r.Receipt, r.TTL, r.ShowValues = receipt, ttl, c.params.encoding
	return r, err
}

// post serves /atomic and /batch.
func (c *call) post() error {
	level := c.params.level()
	r, err := c.readRequest()
	switch {
	case err != nil:
		return err
	case c.route == "POST atomic": // it accepts all checks and operations
	case r.Transaction != nil || len(r.Acks) > 0:
		c.params.invalid("acks, read and transaction are for /atomic")
	case len(r.Checks) > 0 || r.Computes() || r.Has(kvclient.Get) && r.Writes() || len(r.Keys()) < len(r.Ops):
		c.params.invalid("a batch has only gets, or only puts and deletes, and each key once; /atomic takes all others")
	case r.Writes() && (level != (kvclient.Level{}) || c.beginsTransaction()):
		c.params.invalid("begin, stale and at are for a batch of gets")
	case r.TTL > 0 && !r.Has(kvclient.Put):
		c.params.invalid("ttl is for a batch with puts")
	}
	if err := c.open(needOf(r)); err != nil {
		return err
	}
	if r.Transaction != nil {
		if err := c.admitCommit(r); err != nil {
			return err
		}
	}
	res, err := c.apply(r, level)
	if err != nil {
		return err
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"results":`)
	writeList(c.w, len(res.Rows), func(i int) {
		kind := r.Ops[i].Kind
		hasValue := kind != kvclient.Put && (!kind.Computes() || r.Transaction == nil && len(r.Acks) == 0)
		rowFormat{encoding: c.params.encoding, value: hasValue, version: true}.write(c.w, &res.Rows[i])
	})
	c.write(`,"timestamp":` + jsonTimestamp(res.Timestamp) + "}\n")
	return nil
}
