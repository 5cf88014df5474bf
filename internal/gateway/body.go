package gateway

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/gateway/kvclient"
)

// The bodies of /atomic and /batch are parsed token by token. json.Unmarshal accepts repeated fields and any
// case of their names, and replaces invalid text, so it would write other keys than the caller has meant. It
// would also decode millions of operations before their number could be checked.

const maxBody = 16 << 20

// parseBody returns the checks and operations in a body. encoding is the default for their keys and values.
func parseBody(body []byte, encoding form.Form) (*kvclient.Request, error) {
	p := bodyParser{Decoder: json.NewDecoder(bytes.NewReader(body)), encoding: encoding}
	p.UseNumber()
	err := checkText(body)
	if err == nil {
		err = p.object([]string{"checks", "ops"}, p.list)
	}
	if err == nil {
		if _, end := p.Token(); end != io.EOF {
			err = errors.New("something follows the object")
		}
	}
	if err != nil && kvclient.CodeOf(err) != kvclient.TooLarge {
		err = kvclient.Errorf(kvclient.Invalid, `the body is not {"checks":[…],"ops":[…]}: %.300s`, err)
	}
	return &p.request, err
}

// checkText rejects what encoding/json would replace by U+FFFD.
func checkText(body []byte) error {
	if !utf8.Valid(body) {
		return errors.New(`it is not UTF-8; write other bytes with "encoding":"base64"`)
	}
	escaped := func(b []byte) rune { // the code of a \u escape at the beginning, or 0
		if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
			return 0
		}
		code, _ := strconv.ParseUint(string(b[2:6]), 16, 16) // the decoder reports other digits
		return rune(code)
	}
	for rest := body; ; rest = rest[min(2, len(rest)):] {
		i := bytes.IndexByte(rest, '\\')
		if i < 0 {
			return nil
		}
		if rest = rest[i:]; utf16.IsSurrogate(escaped(rest)) {
			if utf16.DecodeRune(escaped(rest), escaped(rest[6:])) == utf8.RuneError {
				return errors.New(`it has half of a \u pair, which is no character`)
			}
			rest = rest[6:]
		}
	}
}

type bodyParser struct {
	*json.Decoder
	encoding form.Form
	request  kvclient.Request
}

func (p *bodyParser) expect(delimiter json.Delim) error {
	token, err := p.Token()
	if err == io.EOF || err == nil && token != delimiter {
		return errors.Errorf("%v is missing at byte %d", delimiter, p.InputOffset())
	}
	return err
}

// object parses an object. field parses the value of each field.
func (p *bodyParser) object(allowed []string, field func(name string) error) error {
	if err := p.expect('{'); err != nil {
		return err
	}
	for seen := []string(nil); p.More(); {
		token, err := p.Token()
		name, _ := token.(string)
		switch {
		case err != nil:
			return err
		case !slices.Contains(allowed, name):
			return errors.Errorf("there is no field %.100q here, only %s", name, strings.Join(allowed, ", "))
		case slices.Contains(seen, name):
			return errors.Errorf("the field %s is repeated", name)
		}
		if err := field(name); err != nil {
			return err
		}
		seen = append(seen, name)
	}
	return p.expect('}')
}

// list parses the checks or the operations.
func (p *bodyParser) list(name string) error {
	allowed, add := []string{"op", "key", "value", "by", "encoding"}, p.addOp
	if name == "checks" {
		allowed, add = []string{"key", "version", "value", "exists", "encoding"}, p.addCheck
	}
	if err := p.expect('['); err != nil {
		return err
	}
	for i := 0; p.More(); i++ {
		if len(p.request.Checks)+len(p.request.Ops) == kvclient.MaxOps {
			return kvclient.ErrTooManyOps
		}
		e := element{fields: make(map[string]json.Token), encoding: p.encoding}
		err := p.object(allowed, func(name string) (err error) {
			e.fields[name], err = p.Token()
			if _, nested := e.fields[name].(json.Delim); nested {
				return errors.Errorf("%s must be a string", name)
			}
			return err
		})
		if err == nil {
			add(&e)
			err = e.finish()
		}
		if err != nil {
			return errors.Annotatef(err, "%s[%d]", name, i)
		}
	}
	return p.expect(']')
}

// element is a check or an operation. Its methods remove the fields that they read, and record the first
// error.
type element struct {
	fields   map[string]json.Token
	encoding form.Form
	err      error
}

func (e *element) failf(format string, args ...any) {
	if e.err == nil {
		e.err = errors.Errorf(format, args...)
	}
}

func (e *element) has(name string) bool {
	_, ok := e.fields[name]
	return ok
}

// null reads a field if it is null.
func (e *element) null(name string) bool {
	is := e.has(name) && e.fields[name] == nil
	if is {
		delete(e.fields, name)
	}
	return is
}

func (e *element) text(name string) string {
	text, ok := e.fields[name].(string)
	if !e.has(name) {
		e.failf("%s is missing", name)
	} else if !ok {
		e.failf("%s must be a string: write it in quotes", name)
	}
	delete(e.fields, name)
	return text
}

func (e *element) bytes(name string) []byte {
	if e.has("encoding") {
		if err := e.encoding.Set(e.text("encoding")); err != nil {
			e.failf("encoding: %v", err)
		}
	}
	b, err := e.encoding.Parse(e.text(name))
	if err != nil {
		e.failf("%s is not in the encoding %s", name, e.encoding)
	}
	return b
}

// finish rejects the fields that were not read: a value in a get may be meant as a check.
func (e *element) finish() error {
	for name := range e.fields {
		e.failf("the field %s does not go with the others", name)
	}
	return e.err
}

func (p *bodyParser) addCheck(e *element) {
	c := kvclient.Check{Key: e.bytes("key"), Condition: kvclient.Absent}
	switch exists, isBool := e.fields["exists"].(bool); {
	case e.null("version") || e.null("value"): // as in the row of an absent key
	case e.has("version"):
		c.Condition, c.Version = kvclient.HasVersion, e.text("version")
	case e.has("value"):
		c.Condition, c.Value = kvclient.HasValue, e.bytes("value")
	case !isBool:
		e.failf("a check needs a version, a value, or exists with true or false")
	default:
		if delete(e.fields, "exists"); exists {
			c.Condition = kvclient.Exists
		}
	}
	p.request.Checks = append(p.request.Checks, c)
}

func (p *bodyParser) addOp(e *element) {
	op := kvclient.Op{Kind: kvclient.Kind(e.text("op")), Key: e.bytes("key")}
	switch op.Kind {
	case kvclient.Get, kvclient.Delete:
	case kvclient.Put:
		op.Value = e.bytes("value")
	case kvclient.Add:
		var err error
		if op.By, err = strconv.ParseInt(e.text("by"), 10, 64); err != nil {
			e.failf("by must be a decimal integer of 64 bits")
		}
	default:
		e.failf("op is %.100q; it must be get, put, delete or add", op.Kind)
	}
	p.request.Ops = append(p.request.Ops, op)
}
