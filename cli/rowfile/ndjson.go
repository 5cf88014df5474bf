package rowfile

import (
	"bufio"
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	stderrors "errors"
	"io"
	"unicode/utf8"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
)

// line is one row. Each line contains everything that is needed to read it, so that files can be cut and
// joined.
type line struct {
	Key      *string `json:"key"`
	Value    *string `json:"value"`
	Encoding string  `json:"encoding,omitempty"`
	Expires  string  `json:"expires,omitempty"`
	// Spool is the reason why a spool did not write the row (package spool/queue). It has no effect.
	Spool json.RawMessage `json:"spool,omitempty"`
}

type ndjsonWriter struct {
	w        *bufio.Writer
	enc      *json.Encoder
	encoding form.Form
}

func newNDJSONWriter(w io.Writer, encoding form.Form) *ndjsonWriter {
	n := &ndjsonWriter{w: bufio.NewWriterSize(w, bufferSize), encoding: encoding}
	n.enc = json.NewEncoder(n.w)
	n.enc.SetEscapeHTML(false)
	return n
}

func (n *ndjsonWriter) Write(row Row) error {
	key, err := n.encoding.Encode(row.Key)
	if err != nil {
		return err
	}
	value, err := n.encoding.Encode(row.Value)
	if err != nil {
		return err
	}
	l := line{Key: &key, Value: &value, Encoding: string(n.encoding), Expires: row.formatExpires()}
	return errors.Trace(n.enc.Encode(l))
}

func (n *ndjsonWriter) Flush() error { return errors.Trace(n.w.Flush()) }

type ndjsonReader struct {
	s           *bufio.Scanner
	opts        Options
	row, lineNo int
	err         error // the reason for the end
}

func newNDJSONReader(r io.Reader, opts Options) *ndjsonReader {
	n := &ndjsonReader{s: bufio.NewScanner(r), opts: opts}
	n.s.Buffer(nil, opts.Limit)
	return n
}

func (n *ndjsonReader) Line() int { return n.lineNo }

func (n *ndjsonReader) Notes() []string { return nil }

func (n *ndjsonReader) Next() (Row, error) {
	if n.err != nil {
		return Row{}, n.err
	}
	row, err := n.next()
	if stderrors.Is(err, io.EOF) {
		n.err = err
	} else if err != nil {
		n.err = &RowError{Row: n.row, Line: n.lineNo, Err: err}
	}
	return row, n.err
}

func (n *ndjsonReader) next() (Row, error) {
	for n.s.Scan() {
		n.lineNo++
		text := bytes.TrimSpace(bytes.TrimPrefix(n.s.Bytes(), []byte(orderMark)))
		if len(text) > 0 && !isComment(string(text[:min(3, len(text))])) {
			n.row++
			return n.parse(text)
		}
	}
	err := n.s.Err()
	if err == nil {
		return Row{}, io.EOF
	}
	n.row, n.lineNo = n.row+1, n.lineNo+1
	if stderrors.Is(err, bufio.ErrTooLong) {
		err = tooLong(n.opts.Limit)
	}
	return Row{}, err
}

// lineOptions accept the names of fields in any case, and no other names.
var lineOptions = jsonv2.JoinOptions(jsonv2.RejectUnknownMembers(true), jsonv2.MatchCaseInsensitiveNames(true),
	json.MatchCaseSensitiveDelimiter(true))

func (n *ndjsonReader) parse(text []byte) (row Row, err error) {
	var l line
	if err := jsonv2.Unmarshal(text, &l, lineOptions); err != nil {
		return row, explainJSON(text, err)
	}
	if l.Key == nil || l.Value == nil {
		return row, errors.New(`"key" or "value" is missing`)
	}
	f := n.opts.Plain
	if l.Encoding != "" {
		if err := f.Set(l.Encoding); err != nil {
			return row, errors.Annotatef(err, "encoding is %q", form.Shorten(l.Encoding))
		}
	}
	if row.Expires, err = parseExpires(l.Expires, n.opts.Expiring); err != nil {
		return row, err
	}
	if row.Key, err = f.Parse(*l.Key); err != nil {
		return row, errors.Annotate(err, "key")
	}
	row.Value, err = f.Parse(*l.Value)
	return row, errors.Annotate(err, "value")
}

// explainJSON returns an error that names why a line could not be decoded.
func explainJSON(text []byte, err error) error {
	if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
		return errNotUTF8
	}
	if err := form.CheckJSON(text); err != nil {
		return err
	}
	if text[0] == '[' {
		return errors.New("it is a list, and not one object a line; `jq -c '.[]' FILE` writes a list so")
	}
	const shape = `it is not {"key":"…","value":"…","encoding":"…"}`
	if wrong, ok := stderrors.AsType[*jsonv2.SemanticError](err); ok {
		switch field := form.Shorten(wrong.JSONPointer.LastToken()); {
		case stderrors.Is(err, jsonv2.ErrUnknownName):
			return errors.Errorf("%s: unknown field %q", shape, field)
		case field != "":
			return errors.Errorf("%q is a JSON %s, and must be a string: write it in quotes", field,
				kindNames[wrong.JSONKind])
		}
		return errors.New(shape)
	}
	if wrong, ok := stderrors.AsType[*jsontext.SyntacticError](err); ok {
		if stderrors.Is(err, jsontext.ErrDuplicateName) {
			return errors.Errorf("it has the field %q twice", form.Shorten(wrong.JSONPointer.LastToken()))
		}
		if jsontext.Value(text[:wrong.ByteOffset]).IsValid() {
			return errors.New("something follows the object; one line is one object")
		}
		err = wrong.Err
	}
	return errors.Errorf("%s: %s", shape, form.Shorten(err.Error()))
}

var kindNames = map[jsontext.Kind]string{'0': "number", 't': "bool", 'f': "bool", '{': "object", '[': "array"}
