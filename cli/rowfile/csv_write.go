package rowfile

import (
	"bufio"
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
)

type csvWriter struct {
	w        *csv.Writer
	encoding form.Form
	expiring bool
}

func newCSVWriter(w io.Writer, l Layout) (*csvWriter, error) {
	// Package csv adopts a bufio.Writer as its own buffer, so its Flush reaches the file.
	c := &csvWriter{w: csv.NewWriter(bufio.NewWriterSize(w, bufferSize)), encoding: l.Encoding, expiring: l.Expiring}
	c.w.Comma = rune(cmp.Or(l.Delimiter, ','))
	header := []string{keyColumn + ":" + string(l.Encoding), valueColumn + ":" + string(l.Encoding)}
	if l.Expiring {
		header = append(header, expiresTitle)
	}
	return c, errors.Trace(c.w.Write(header))
}

func (c *csvWriter) Write(row Row) error {
	record := make([]string, 2, 3)
	for i, b := range [][]byte{row.Key, row.Value} {
		word, err := c.encoding.Encode(b)
		if err != nil {
			return err
		}
		if strings.ContainsRune(word, '\r') { // many CSV readers change all line ends to the same one
			return errors.Errorf("%q has a carriage return, which CSV does not keep in text; choose escaped, hex or base64",
				form.Shorten(string(b)))
		}
		if c.encoding == form.Escaped {
			word = inert(word)
		}
		record[i] = word
	}
	if namesForm(record[0]) && namesForm(record[1]) { // a reader would take the row for the header of a joined file
		if c.encoding != form.Escaped {
			return errors.Errorf("the row %q looks like a header; choose escaped, hex or base64", record)
		}
		record[0] = strings.ReplaceAll(record[0], ":", `\x3a`)
	}
	if c.expiring {
		record = append(record, row.formatExpires())
	}
	return errors.Trace(c.w.Write(record))
}

func (c *csvWriter) Flush() error {
	c.w.Flush()
	return errors.Trace(c.w.Error())
}

var number = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$`)

// inert replaces the first character of a formula by an escape, in its narrow or wide form, so that no
// spreadsheet runs the cell. form.Escaped reads the escape back. A cell may also begin after a semicolon,
// because some countries use it as the column delimiter, whatever the file uses. (A tab is always escaped.)
func inert(word string) string {
	if formulaSign(word) == "" && !strings.Contains(word, ";") || number.MatchString(word) {
		return word
	}
	var out strings.Builder
	for cell := range strings.SplitAfterSeq(word, ";") {
		sign := formulaSign(cell)
		for _, b := range []byte(sign) {
			fmt.Fprintf(&out, `\x%02x`, b)
		}
		out.WriteString(cell[len(sign):])
	}
	return out.String()
}

// formulaSign returns the first character of a cell if that may begin a formula, and otherwise "".
func formulaSign(cell string) string {
	if r, n := utf8.DecodeRuneInString(cell); strings.ContainsRune("=+-@＝＋－＠", r) {
		return cell[:n]
	}
	return ""
}
