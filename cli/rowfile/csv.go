package rowfile

import (
	"bufio"
	"encoding/csv"
	stderrors "errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pingcap/errors"
)

type csvReader struct {
	src  io.Reader
	opts Options
	// These are set once the header is read. above is the number of lines up to its end.
	table   *table
	dialect dialect
	input   *bounded
	records *csv.Reader
	above   int

	row, line int
	notes     []string
	repeated  bool  // a header has appeared again
	err       error // the reason for the end
}

func (c *csvReader) Line() int { return c.line }

func (c *csvReader) Notes() []string { return c.notes }

func (c *csvReader) Next() (row Row, err error) {
	if c.table == nil && c.err == nil {
		c.err = c.readHeader()
	}
	if c.err != nil {
		return Row{}, c.err
	}
	c.row++
	record, err := c.read()
	if err == nil {
		row, err = c.table.row(record)
	}
	if c.err = err; err != nil && err != io.EOF {
		c.err = &RowError{Row: c.row, Line: c.line, Err: err}
	}
	return row, c.err
}

func (c *csvReader) readHeader() (err error) {
	search := headerSearch{r: bufio.NewReader(c.src), opts: c.opts, room: min(c.opts.Limit, longestHeader)}
	if c.table, c.dialect, err = search.find(); err != nil {
		return err
	}
	c.input = &bounded{r: search.r, delimiter: byte(c.dialect.delimiter), limit: c.opts.Limit, loneCR: search.loneCR}
	c.records, c.above, c.notes = c.dialect.reader(c.input), search.lines, c.table.notes
	c.records.ReuseRecord = true
	if len(search.titles) > 0 {
		c.notes = append(c.notes, fmt.Sprintf("the header is line %d, and the lines above it are no rows", c.above))
	}
	return nil
}

// read returns the next record that is a row.
func (c *csvReader) read() ([]string, error) {
	for {
		record, err := c.records.Read()
		if wrong, ok := stderrors.AsType[*csv.ParseError](err); ok {
			c.line = c.above + wrong.StartLine
			return nil, explain(err)
		}
		if err != nil {
			c.line = c.above + c.input.before + 1
			return nil, err
		}
		line, _ := c.records.FieldPos(0)
		c.line = c.above + line
		if slices.ContainsFunc(record, func(field string) bool { return !utf8.ValidString(field) }) {
			return nil, errNotUTF8
		}
		for i := 0; c.dialect.padded && i < len(record); i++ {
			record[i] = strings.TrimRight(record[i], " ")
		}
		if !c.isEmpty(record) && !c.adoptHeader(record) {
			return record, nil
		}
	}
}

// isEmpty reports whether a line has only delimiters, as spreadsheets write an empty row, blanks or a
// comment.
func (c *csvReader) isEmpty(record []string) bool {
	if len(record) == 1 && c.table.width > 1 {
		return strings.TrimSpace(record[0]) == "" || isComment(record[0])
	}
	return !slices.ContainsFunc(record, func(field string) bool { return field != "" })
}

// adoptHeader reports whether a record is the header of a further file that was joined to this one. Its
// order of columns and its forms then apply to the following rows.
func (c *csvReader) adoptHeader(record []string) bool {
	t := c.table.repeatedBy(record, c.opts)
	if t == nil {
		return false
	}
	if !c.repeated {
		c.notes = append(c.notes, fmt.Sprintf("line %d repeats the header, and such lines are no rows", c.line))
	}
	c.table, c.repeated = t, true
	return true
}

// explain replaces an error of package csv by one that says what to do.
func explain(err error) error {
	switch {
	case stderrors.Is(err, csv.ErrBareQuote):
		return errors.New(`a " stands in a field that does not begin with one; write it "with ""quotes"" around it"`)
	case stderrors.Is(err, csv.ErrQuote):
		return errors.New(`a closing " is missing, or something follows it; a quote within quotes is written ""`)
	}
	return err
}
