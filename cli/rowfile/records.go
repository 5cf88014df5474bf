package rowfile

import (
	"bufio"
	"bytes"
	stderrors "errors"
	"io"
	"strings"

	"github.com/pingcap/errors"
)

// records reads CSV as in RFC 4180, record by record. Quoted text stays unchanged byte for byte, while the
// standard reader turns each CR LF in it into LF. Otherwise both readers agree: LF or CR LF ends a record,
// empty lines are skipped, and a quote is an error in a field that does not begin with one.
type records struct {
	r         *bufio.Reader
	delimiter byte
	limit     int  // per record, in bytes
	loneCR    bool // a CR alone also ends a record

	first int // line on which the last record began, counted from 1
	line  int // current line
	buf   strings.Builder
	ends  []int // ends of the fields in buf
}

func newRecords(r io.Reader, delimiter byte, limit int) *records {
	return &records{r: bufio.NewReaderSize(r, 64<<10), delimiter: delimiter, limit: limit, line: 1}
}

// peekLine returns the next line without consuming it, or as much of it as fits into the buffer.
func (c *records) peekLine() string {
	for n := 1; ; n++ {
		line, err := c.r.Peek(n)
		if err != nil || line[n-1] == '\n' {
			return strings.TrimRight(string(line), "\r\n")
		}
	}
}

// place is the reader's position in a field.
type place int

const (
	atStart place = iota
	bare          // in a field without quotes
	quoted        // between quotes
	closed        // after a quote, which ends the field or is the first of two
)

var (
	errQuoteInBare = errors.New(`a " stands in a field that does not begin with one; write it "with ""quotes"" around it"`)
	errAfterQuote  = errors.New(`something follows a closing "; a quote within quotes is written ""`)
	errUnclosed    = errors.New(`the file ends between quotes: a closing " is missing`)
)

// next returns the fields of the next record, or io.EOF.
func (c *records) next() ([]string, error) {
	if list := c.plain(); list != nil {
		return list, nil
	}
	c.buf.Reset()
	c.ends, c.first = c.ends[:0], c.line
	for at, size := atStart, 0; ; size++ {
		b, err := c.r.ReadByte()
		switch {
		case stderrors.Is(err, io.EOF):
			if at == quoted {
				return nil, errUnclosed
			}
			if at == atStart && len(c.ends) == 0 {
				return nil, io.EOF
			}
			return c.fields(), nil
		case err != nil:
			return nil, err
		case size >= c.limit:
			return nil, tooLong(c.limit)
		}
		ends := at != quoted && c.endsLine(b)
		if b == '\n' || ends {
			c.line++
		}
		switch {
		case ends && at == atStart && len(c.ends) == 0:
			c.first, size = c.line, -1
		case ends:
			return c.fields(), nil
		default:
			if at, err = c.take(at, b); err != nil {
				return nil, err
			}
			if at == bare || at == quoted {
				size += c.takeOrdinary(c.limit - 1 - size)
			}
		}
	}
}

// takeOrdinary adds the following bytes of a field that have no special meaning, up to room of them, and
// returns their number. Byte by byte, a spool would need seconds to find that a request is too large.
func (c *records) takeOrdinary(room int) int {
	const window = 512 // so that a line of many short fields is not searched again for each
	run, _ := c.r.Peek(min(c.r.Buffered(), room, window))
	for _, special := range [...]byte{c.delimiter, '\n', '"', '\r'} {
		if at := bytes.IndexByte(run, special); at >= 0 {
			run = run[:at]
		}
	}
	c.buf.Write(run)
	_, _ = c.r.Discard(len(run)) // the bytes were peeked
	return len(run)
}

// plain returns the fields of the next line if it has neither quotes nor CR, as most lines, and nil
// otherwise. It reads only what is in the buffer.
func (c *records) plain() []string {
	waiting, _ := c.r.Peek(c.r.Buffered())
	end := bytes.IndexByte(waiting, '\n')
	if end <= 0 || end > c.limit || bytes.IndexByte(waiting[:end], '"') >= 0 || bytes.IndexByte(waiting[:end], '\r') >= 0 {
		return nil
	}
	list := strings.Split(string(waiting[:end]), string(rune(c.delimiter)))
	_, _ = c.r.Discard(end + 1) // the bytes were peeked
	c.first = c.line
	c.line++
	return list
}

// endsLine reports whether b ends a line outside of quotes, and consumes the LF after a CR. A CR alone is
// data, unless the file ends with it or loneCR is set.
func (c *records) endsLine(b byte) bool {
	if b != '\r' {
		return b == '\n'
	}
	after, err := c.r.Peek(1)
	if len(after) == 1 && after[0] == '\n' {
		_, _ = c.r.Discard(1) // the byte was peeked
		return true
	}
	return c.loneCR || stderrors.Is(err, io.EOF)
}

// mostFields limits the memory of a record, in which an empty field takes many times its one byte.
const mostFields = 1 << 16

// take adds a byte that does not end a record.
func (c *records) take(at place, b byte) (place, error) {
	switch {
	case at == quoted && b == '"':
		return closed, nil
	case at == quoted:
		c.buf.WriteByte(b)
		return quoted, nil
	case b == c.delimiter && len(c.ends) == mostFields-1:
		return at, errors.Errorf("it has more than %d fields", mostFields)
	case b == c.delimiter:
		c.ends = append(c.ends, c.buf.Len())
		return atStart, nil
	case b == '"' && at == atStart:
		return quoted, nil
	case b == '"' && at == closed:
		c.buf.WriteByte(b)
		return quoted, nil
	case b == '"':
		return at, errQuoteInBare
	case at == closed:
		return at, errAfterQuote
	}
	c.buf.WriteByte(b)
	return bare, nil
}

// fields divides the buffer into fields.
func (c *records) fields() []string {
	all, from := c.buf.String(), 0
	c.ends = append(c.ends, len(all))
	list := make([]string, len(c.ends))
	for i, end := range c.ends {
		list[i], from = all[from:end], end
	}
	return list
}
