// Package rowfile (internal) reads and writes the files of `shoal ctl kv export` and `import`. A row is a key
// with its value, as CSV or NDJSON.
//
// Keys and values are any bytes, so a file names the form in which they are written, and reading it back
// needs no flag: a CSV's header is key:FORM,value:FORM, and each NDJSON line has an "encoding". Files from
// other programs may not name a form; the caller then passes it to the reader, and for other tables also the
// columns to use. Reading is strict: if a row would lose or change data, the reader returns an error with the
// row and the line.
//
// Package encoding/csv parses a CSV. This package finds its header and delimiter (header.go), and selects the
// columns (table.go). Reader and writer hold one row at a time; the caller sets the maximum size of a row.
package rowfile

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
)

// Row is one key with its value.
type Row struct {
	Key, Value []byte
	// Expires is zero for a permanent key.
	Expires time.Time
}

// expiresLayout is the form of Row.Expires in a file.
const expiresLayout = "2006-01-02T15:04:05.999Z07:00"

// formatExpires returns "" for a permanent key.
func (r Row) formatExpires() string {
	if r.Expires.IsZero() {
		return ""
	}
	return r.Expires.UTC().Format(expiresLayout)
}

// ErrExpires is the error for a row with a deadline, unless Options.Expiring is set.
var ErrExpires = errors.NewNoStackError("its key expires, and would be permanent here: `shoal ctl kv import` " +
	"without --ingest keeps the deadline")

// parseExpires is the inverse of formatExpires. allowed is Options.Expiring.
func parseExpires(word string, allowed bool) (time.Time, error) {
	if word == "" {
		return time.Time{}, nil
	}
	if !allowed {
		return time.Time{}, ErrExpires
	}
	at, err := form.ParseRFC3339(word)
	if err != nil || at.Unix() <= 0 {
		return at, errors.Errorf("expires is %q; it must be a time such as 2030-01-31T14:59:00Z", form.Shorten(word))
	}
	return at, nil
}

// Format is a file format.
type Format string

const (
	// CSV is RFC 4180 with a header.
	CSV Format = "csv"
	// NDJSON is one JSON object per line.
	NDJSON Format = "ndjson"
)

// Formats are the possible values of a flag that takes a format.
var Formats = []string{string(CSV), string(NDJSON)}

// Extensions are the endings of file names, without the dot, that FormatOf knows.
var Extensions = []string{"csv", "tsv", "ndjson", "jsonl"}

// String implements pflag.Value, as do Set and Type.
func (f *Format) String() string { return string(*f) }

// Set refuses unknown formats.
func (f *Format) Set(name string) error {
	switch Format(name) {
	case CSV, NDJSON:
		*f = Format(name)
		return nil
	}
	return errors.New("it must be csv or ndjson")
}

// Type is the name of the flag's value in help texts.
func (f *Format) Type() string { return "format" }

// FormatOf returns a file's format by its name; ok is false if the extension is unknown.
func FormatOf(name string) (f Format, ok bool) {
	switch strings.ToLower(filepath.Ext(name)) {
	case ".csv", ".tsv":
		return CSV, true
	case ".ndjson", ".jsonl":
		return NDJSON, true
	}
	return "", false
}

// bufferSize is the size of a write to a file.
const bufferSize = 64 << 10

// Writer writes rows. It buffers them until Flush.
type Writer interface {
	Write(Row) error
	Flush() error
}

// Layout describes a file to write.
type Layout struct {
	Format   Format
	Encoding form.Form
	// Delimiter is that of a CSV; 0 means a comma.
	Delimiter Delimiter
	// Expiring gives a CSV a third column. Without it, no row may expire.
	Expiring bool
}

// NewWriter begins a file.
func NewWriter(w io.Writer, l Layout) (Writer, error) {
	if l.Format == CSV {
		return newCSVWriter(w, l)
	}
	return newNDJSONWriter(w, l.Encoding), nil
}

// Reader reads rows. Next returns io.EOF after the last row, and a *RowError for a wrong row; after an error
// there are no more rows. The caller owns the row's bytes. Line is the line on which the last row began,
// counted from 1. Notes are sentences about what the reader has assumed or left out so far.
type Reader interface {
	Next() (Row, error)
	Line() int
	Notes() []string
}

// Options describe what a file does not say itself.
type Options struct {
	Format Format
	// Plain is the form of keys and values if the file names none.
	Plain form.Form
	// Limit is the maximum length of a row in the file, in bytes.
	Limit   int
	Charset Charset
	// Expiring accepts rows that expire. A caller that cannot let them expire must not get them.
	Expiring bool

	// The other options are for CSV. If Delimiter is 0, the header shows it.
	Delimiter Delimiter
	// KeyColumn and ValueColumns name columns of any table. Several value columns become one JSON object;
	// without ValueColumns, all columns except the key column do. Without a KeyColumn the table must have a
	// column key or id, and a column value is then the value.
	KeyColumn    string
	ValueColumns []string
}

// NewReader reads a file, which may be UTF-16 and may begin with a byte-order mark.
func NewReader(r io.Reader, opts Options) Reader {
	if opts.Format == CSV {
		return &csvReader{src: opts.Charset.decode(r), opts: opts}
	}
	return newNDJSONReader(opts.Charset.decode(r), opts)
}

// RowError describes what is wrong with a row.
type RowError struct {
	// Row counts from 1; 0 is a CSV's header. Line is the line of the file on which the row begins.
	Row, Line int
	Err       error
}

func (e *RowError) Error() string {
	if e.Row == 0 {
		return fmt.Sprintf("header (line %d): %v", e.Line, e.Err)
	}
	return fmt.Sprintf("row %d (line %d): %v", e.Row, e.Line, e.Err)
}

// Unwrap returns the cause.
func (e *RowError) Unwrap() error { return e.Err }

// tooLong is the error for a row above the size limit.
func tooLong(limit int) error {
	return errors.Errorf("it is longer than %d bytes, which no key and value within the limits need; a closing quote may be missing", limit)
}
