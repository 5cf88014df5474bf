package gateway

import (
	"bytes"
	"cmp"
	"encoding/json"
	stderrors "errors"
	"io"
	"math"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/pingcap/errors"
	strictjson "sigs.k8s.io/json"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
)

// maxBody has room for the commit of a transaction that is at all its limits, in base64.
const maxBody = 32 << 20

// wholeBodyTimeout limits the transfer of a request's body, of an answer, and of one event of a stream. With
// only the limit for each step, a slow client could hold the memory of the largest body for four hours.
const wholeBodyTimeout = 5 * time.Minute

var errSlowBody = errcode.Errorf(errcode.Invalid, "the body is incomplete: each %d KiB must arrive within %v, and all of it "+
	"within %v; send smaller requests", writeStep>>10, bodyTimeout, wholeBodyTimeout)

// byteOrderMark begins the UTF-8 files of some programs on Windows.
const byteOrderMark = "\ufeff"

// bodyReader extends the deadline of a request while its client sends, as an answerWriter does for an answer.
type bodyReader struct {
	call *call
	// end is the latest deadline.
	end time.Time
	// received counts the bytes since the deadline was set.
	received int
}

// Read implements io.Reader. It sets no deadline at the end of the body, which would cancel a long request.
func (b *bodyReader) Read(p []byte) (int, error) {
	n, err := b.call.r.Body.Read(p[:min(len(p), writeStep)])
	b.received += n
	if err == nil && b.received >= writeStep {
		b.received = 0
		remaining := min(bodyTimeout, time.Until(b.end))
		// It fails only if the next read fails too.
		_ = http.NewResponseController(b.call.w).SetReadDeadline(time.Now().Add(remaining))
	}
	return n, err
}

// readBody returns the request's body. It counts the body in the limits before it reads it.
func (c *call) readBody(limit int) ([]byte, error) {
	if c.body != nil {
		return c.body, nil
	}
	if encoding := c.r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return nil, errcode.Errorf(errcode.Invalid, "the body has a Content-Encoding: send it uncompressed")
	}
	if c.r.Header["Content-Range"] != nil { // the part would replace the whole value
		return nil, errcode.Errorf(errcode.Invalid, "the body has a Content-Range, and a value cannot be written in parts: "+
			"send all of it, without this header")
	}
	// The server drops the body of HTTP/1.0 without a length, and `curl -X PUT` without -d has none either.
	if c.r.ContentLength == 0 && c.r.Header["Content-Length"] == nil {
		return nil, errcode.Errorf(errcode.Invalid, "the request has no body with a known end, and nothing was written: "+
			"send the header Content-Length, which is 0 for an empty value; curl does so with -d ''")
	}
	var body bytes.Buffer
	sent := &bodyReader{call: c, end: time.Now().Add(wholeBodyTimeout)}
	// Each step tries to read one byte more than is expected, and so finds the end. A body of unknown length is
	// expected to be small, and then twice as large.
	expected := c.r.ContentLength
	if expected < 0 {
		expected = 4 << 10
	}
	for ; max(expected, int64(body.Len())) <= int64(limit); expected = int64(min(2*body.Len(), limit)) {
		c.bodySize = int(expected)
		if err := c.hold(0); err != nil {
			return nil, err
		}
		step := c.bodySize + 1 - body.Len()
		body.Grow(step + bytes.MinRead)
		switch _, err := io.CopyN(&body, sent, int64(step)); {
		case err == io.EOF:
			c.body = body.Bytes()
			return c.body, nil
		case stderrors.Is(err, os.ErrDeadlineExceeded):
			return nil, errSlowBody
		case err != nil:
			return nil, errcode.Errorf(errcode.Invalid, "the body is incomplete: %v", err)
		}
	}
	return nil, errcode.Errorf(errcode.TooLarge, "the body has more than the limit of %d MiB", limit>>20)
}

// parseBody returns the checks and operations in a body. encoding is the default for their keys and values.
func parseBody(body []byte, encoding form.Form) (r *kvclient.Request, err error) {
	var lists struct {
		commitFields
		Checks list `json:"checks"`
		Ops    list `json:"ops"`
		Acks   list `json:"acks"`
	}
	r = new(kvclient.Request)
	body = bytes.TrimPrefix(body, []byte(byteOrderMark))
	if err = form.CheckJSON(body); err == nil {
		err = decode(body, &lists)
	}
	switch {
	case err != nil && errcode.Of(err) != errcode.TooLarge:
	case !lists.present() && (err != nil || len(lists.Checks)+len(lists.Ops) > kvclient.MaxOps):
		err = kvclient.ErrTooManyOps
	case err == nil:
		r.Transaction, err = lists.parse(encoding)
	}
	if err == nil {
		r.Checks, err = parseEach("checks", lists.Checks, encoding, parseCheck)
	}
	if err == nil {
		r.Ops, err = parseEach("ops", lists.Ops, encoding, parseOp)
	}
	if err == nil {
		r.Acks, err = parseEach("acks", lists.Acks, encoding, parseAck)
	}
	if err != nil && errcode.Of(err) != errcode.TooLarge {
		err = errcode.Errorf(errcode.Invalid, `the body is not {"checks":[…],"ops":[…]}: %.300s`, err)
	}
	return r, err
}

// decode rejects unknown and repeated fields. encoding/json accepts repeated fields and any case of their
// names, so it would write other keys than the caller has meant.
func decode(text []byte, into any) error {
	strict, err := strictjson.UnmarshalStrict(text, into)
	if wrong, ok := stderrors.AsType[*json.UnmarshalTypeError](err); ok {
		return errors.Errorf("%s cannot be a JSON %s; numbers are written in quotes", cmp.Or(wrong.Field, "it"), wrong.Value)
	}
	if len(strict) > 0 {
		return strict[0]
	}
	return err
}

// list is a JSON array of checks, of operations, or of the keys or ranges that a transaction has read.
type list []json.RawMessage

// UnmarshalJSON counts the elements first, which takes no memory: a body can have millions of them.
func (l *list) UnmarshalJSON(text []byte) error {
	var counted []ignored
	if err := json.Unmarshal(text, &counted); err != nil {
		return errors.New("checks, ops, acks, keys and ranges must be lists")
	}
	if len(counted) > max(kvclient.MaxWrites, kvclient.MaxReads) {
		return kvclient.ErrLargeTransaction
	}
	return json.Unmarshal(text, (*[]json.RawMessage)(l))
}

// ignored is any JSON value, and has no size.
type ignored struct{}

// UnmarshalJSON implements json.Unmarshaler.
func (*ignored) UnmarshalJSON([]byte) error { return nil }

func parseEach[T any](name string, l list, encoding form.Form, parse func([]byte, form.Form) (T, error)) ([]T, error) {
	var all []T
	for i, text := range l {
		element, err := parse(text, encoding)
		if err != nil {
			return nil, errors.Annotatef(err, "%s[%d]", name, i)
		}
		all = append(all, element)
	}
	return all, nil
}

// nullable is a field for which null, as in the row of an absent key, differs from its omission.
type nullable struct {
	given bool
	text  *string
}

// UnmarshalJSON implements json.Unmarshaler.
func (n *nullable) UnmarshalJSON(text []byte) error {
	n.given = true
	return json.Unmarshal(text, &n.text)
}

// element has the fields that checks and operations share.
type element struct {
	Key      *string   `json:"key"`
	Value    nullable  `json:"value"`
	Encoding form.Form `json:"encoding"`
}

// bytes returns the key, and the value or nil.
func (e *element) bytes() (key, value []byte, err error) {
	if err := e.Encoding.Set(string(e.Encoding)); err != nil {
		return nil, nil, errors.Annotate(err, "encoding")
	}
	if e.Key == nil {
		return nil, nil, errors.New("key is missing")
	}
	if key, err = e.Encoding.Parse(*e.Key); err == nil && e.Value.text != nil {
		value, err = e.Encoding.Parse(*e.Value.text)
	}
	if err != nil {
		return nil, nil, errors.Errorf("key or value is not in the encoding %s", e.Encoding)
	}
	return key, value, nil
}

// bounds has the fields of a check of an integer.
type bounds struct {
	AtLeast *string `json:"at_least"`
	AtMost  *string `json:"at_most"`
}

func (b bounds) parse() (least, most int64, err error) {
	least, most = math.MinInt64, math.MaxInt64
	if b.AtLeast != nil {
		least, err = strconv.ParseInt(*b.AtLeast, 10, 64)
	}
	if b.AtMost != nil && err == nil {
		most, err = strconv.ParseInt(*b.AtMost, 10, 64)
	}
	if err != nil || least > most {
		return 0, 0, errors.New("at_least and at_most must be decimal integers of 64 bits, and at_least must not be greater")
	}
	return least, most, nil
}

// parseCheck ignores null beside a condition, because many encoders write it for each field that is not set.
// Without another condition, a version or value of null means that the key is absent.
func parseCheck(text []byte, encoding form.Form) (c kvclient.Check, err error) {
	e := struct {
		element
		bounds
		Version nullable `json:"version"`
		Exists  *bool    `json:"exists"`
	}{element: element{Encoding: encoding}}
	if err := decode(text, &e); err != nil {
		return c, err
	}
	version, value, exists := e.Version.text != nil, e.Value.text != nil, e.Exists != nil
	if version {
		c.Version = versionOf(*e.Version.text)
	}
	switch bounded := e.AtLeast != nil || e.AtMost != nil; {
	case bounded && !version && !value && !exists:
		c.Condition = kvclient.Between
		if c.AtLeast, c.AtMost, err = e.parse(); err != nil {
			return c, err
		}
	case bounded, version && value, exists && (version || value), !exists && !e.Version.given && !e.Value.given:
		return c, errors.New("a check needs exactly one of version, value and exists, or else at_least or at_most")
	case version && (c.Version == "" || c.Version == "*"): // no key has it, so a loop of retries would never end
		return c, errors.Errorf("%q is no version: exists checks whether there is a key", c.Version)
	case version:
		c.Condition = kvclient.HasVersion
	case value:
		c.Condition = kvclient.HasValue
	case exists && *e.Exists:
		c.Condition = kvclient.Exists
	default:
		c.Condition = kvclient.Absent
	}
	c.Key, c.Value, err = e.bytes()
	return c, err
}

func parseOp(text []byte, encoding form.Form) (op kvclient.Op, err error) {
	e := struct {
		element
		expiry
		Op kvclient.Kind `json:"op"`
		By *string       `json:"by"`
	}{element: element{Encoding: encoding}}
	if err := decode(text, &e); err != nil {
		return op, err
	}
	switch op.Kind = e.Op; {
	case e.Op != kvclient.Get && e.Op != kvclient.Put && e.Op != kvclient.Delete && !e.Op.Computes():
		return op, errors.Errorf("op is %.100q; it must be get, put, delete, add, max or min", e.Op)
	case (e.Op == kvclient.Put) != (e.Value.text != nil):
		return op, errors.New("a put needs a value, and no other op has one") // a get's value may be meant as a check
	case e.Op.Computes() != (e.By != nil):
		return op, errors.New("an add needs by, as do max and min, and no other op has it")
	case e.Op.Computes():
		if op.By, err = strconv.ParseInt(*e.By, 10, 64); err != nil {
			return op, errors.New("by must be a decimal integer of 64 bits")
		}
	}
	if op.Lease, op.TTL, err = e.parse(); err != nil {
		return op, err
	}
	op.Key, op.Value, err = e.bytes()
	return op, err
}
