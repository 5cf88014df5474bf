package rowfile

import (
	"io"
	"strings"

	"github.com/pingcap/errors"
)

// mostFields limits the memory of a record, in which an empty field takes many times its one byte.
const mostFields = 1 << 16

// bounded is the input of package csv, which has no limits: after a missing quote, it would read the whole
// file into one field. bounded fails in a record that has too many bytes or fields.
//
// Between tabs, package csv accepts any quote. A cell such as "A" side would then swallow the following rows,
// so bounded also fails there if a cell begins with a quote and does not end with one.
type bounded struct {
	r         io.Reader
	delimiter byte
	limit     int
	// loneCR is set for a file whose lines end with CR. Package csv gets LF instead.
	loneCR bool
	// rareQuotes is set if the file's writer quotes only where it must, or never. A cell such as "hello" then
	// suggests that quotes are data.
	rareQuotes bool

	at           place
	needless     bool // the cell is quoted, and has nothing so far that needs quotes
	tab, lineEnd bool // the quoted cell has these
	size, fields int  // of the current record
	// line is the number of complete lines, and before the number of those before the current record.
	line, before int
	err          error
}

// place is a position in a cell.
type place int

const (
	atStart place = iota
	inText
	inQuotes
	afterQuote
)

func (b *bounded) Read(p []byte) (n int, _ error) {
	if b.err != nil {
		return 0, b.err
	}
	n, b.err = b.r.Read(p)
	for i := range p[:n] {
		if p[i] == '\r' && b.loneCR {
			p[i] = '\n'
		}
		if b.size++; b.size > b.limit {
			b.err = tooLong(b.limit)
			return i, b.err
		}
		if b.at == inText && p[i] > '"' && p[i] != b.delimiter { // most bytes, for which step does nothing
			continue
		}
		if err := b.step(p[i]); err != nil {
			b.err = err
			return i, err
		}
	}
	if b.err == io.EOF && b.delimiter == '\t' {
		if b.at == inQuotes {
			b.err = errOpenQuote
		} else if b.needless {
			b.err = errNeedlessQuotes
		}
	}
	return n, b.err
}

// step moves over one byte.
func (b *bounded) step(c byte) error {
	tabbed := b.delimiter == '\t'
	if c == '\n' {
		b.line++
	}
	switch {
	case b.at == inQuotes && c == '"':
		b.at = afterQuote
	case b.at == inQuotes:
		b.needless = b.needless && strings.IndexByte("\t\n,;", c) < 0 // spreadsheets also quote commas
		// Such a cell looks like several rows, of which the first begins with a quote as data.
		if b.tab, b.lineEnd = b.tab || c == '\t', b.lineEnd || c == '\n'; b.tab && b.lineEnd && b.rareQuotes {
			return errNeedlessQuotes
		}
	case c == '"' && (b.at != inText || !tabbed):
		if b.at == atStart {
			b.tab, b.lineEnd = false, false
		}
		b.at, b.needless = inQuotes, b.at == atStart && b.rareQuotes
	case b.needless && (c == '\n' || c == b.delimiter):
		return errNeedlessQuotes
	case c == '\n':
		b.at, b.size, b.fields, b.before = atStart, 0, 0, b.line
	case c == b.delimiter:
		if b.at, b.fields = atStart, b.fields+1; b.fields == mostFields {
			return errors.Errorf("it has more than %d fields", mostFields)
		}
	case b.at != afterQuote:
		b.at = inText
	case tabbed && c != '\r':
		return errOpenQuote
	}
	return nil
}
