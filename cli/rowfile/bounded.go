package rowfile

import (
	"io"

	"github.com/pingcap/errors"
)

// mostFields limits the memory of a record, in which an empty field takes many times its one byte.
const mostFields = 1 << 16

// bounded is the input of package csv, which has no limits: after a missing quote, it would read the whole
// file into one field. bounded fails in a record that has too many bytes or fields.
type bounded struct {
	r         io.Reader
	delimiter byte
	limit     int
	// loneCR is set for a file whose lines end with CR. Package csv gets LF instead.
	loneCR bool

	quoted       bool
	size, fields int // of the current record
	// line is the number of complete lines, and before the number of those before the current record.
	line, before int
	err          error
}

func (b *bounded) Read(p []byte) (n int, _ error) {
	if b.err != nil {
		return 0, b.err
	}
	n, b.err = b.r.Read(p)
	for i, c := range p[:n] {
		if c == '\r' && b.loneCR {
			c, p[i] = '\n', '\n'
		}
		b.size++
		switch {
		case c == '"':
			b.quoted = !b.quoted
		case c == '\n':
			if b.line++; !b.quoted {
				b.size, b.fields, b.before = 0, 0, b.line
			}
		case c == b.delimiter && !b.quoted:
			b.fields++
		}
		if b.size > b.limit {
			n, b.err = i, tooLong(b.limit)
			break
		}
		if b.fields == mostFields {
			n, b.err = i, errors.Errorf("it has more than %d fields", mostFields)
			break
		}
	}
	return n, b.err
}
