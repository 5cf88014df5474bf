package rowfile

import (
	stderrors "errors"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

type csvReader struct {
	opts      Options
	records   *records
	table     *table // set once the header is read
	row, line int
	foreign   int   // see Reader
	err       error // the reason for the end
}

func newCSVReader(r io.Reader, opts Options) *csvReader {
	if opts.Delimiter == 0 {
		opts.Delimiter = Comma
	}
	return &csvReader{opts: opts, records: newRecords(files.Text(r), byte(opts.Delimiter), opts.Limit), row: -1}
}

func (c *csvReader) Line() int { return c.line }

func (c *csvReader) Foreign() int { return c.foreign }

func (c *csvReader) Guessed() string {
	if c.table == nil {
		return ""
	}
	return c.table.guessed
}

func (c *csvReader) Next() (Row, error) {
	if c.row < 0 && c.err == nil {
		if err := c.readHeader(); err != nil {
			_ = c.fail(err)
		}
	}
	if c.err != nil {
		return Row{}, c.err
	}
	record, err := c.read()
	if err != nil {
		return Row{}, c.fail(err)
	}
	row, err := c.table.row(record)
	if err != nil {
		return Row{}, c.fail(err)
	}
	if c.foreign == 0 && slices.ContainsFunc(record, func(field string) bool { return !utf8.ValidString(field) }) {
		c.foreign = c.line
	}
	return row, nil
}

// read returns the next record that is not empty.
func (c *csvReader) read() ([]string, error) {
	c.row++
	for {
		record, err := c.records.next()
		c.line = c.records.first
		if err != nil || !c.isEmpty(record) {
			return record, err
		}
	}
}

// isEmpty reports whether a row has only delimiters, as spreadsheets write an empty row, or only spaces.
func (c *csvReader) isEmpty(record []string) bool {
	if len(record) == 1 && (c.table == nil || c.table.width > 1) {
		return strings.TrimSpace(record[0]) == ""
	}
	return !slices.ContainsFunc(record, func(field string) bool { return field != "" })
}

// fail stores the reason for the end.
func (c *csvReader) fail(err error) error {
	c.err = err
	if !stderrors.Is(err, io.EOF) {
		c.err = &RowError{Row: c.row, Line: max(c.line, 1), Err: err}
	}
	return c.err
}

func (c *csvReader) readHeader() error {
	first := c.records.peekLine()
	c.records.loneCR = strings.Contains(first, "\r") // old Macintosh programs end lines with CR
	if d, ok := announced(first); ok {
		c.records.delimiter = byte(d)
		if _, err := c.records.next(); err != nil {
			return err
		}
		first = c.records.peekLine()
	}
	if other, ok := otherDelimiter(first, Delimiter(c.records.delimiter)); ok {
		c.row = 0
		return errors.Errorf("the columns are divided by a %s: say --delimiter %s", &other, &other)
	}
	header, err := c.read()
	if stderrors.Is(err, io.EOF) {
		return errors.New("the file is empty; a CSV begins with key,value, or with the names of its columns")
	}
	if err != nil {
		return err
	}
	c.table, err = newTable(header, c.opts)
	return err
}
