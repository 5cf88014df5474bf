package rowfile

import (
	"encoding/csv"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
)

type csvWriter struct {
	w        *csv.Writer
	encoding form.Form
	record   [2]string
}

func newCSVWriter(w io.Writer, encoding form.Form) (*csvWriter, error) {
	c := &csvWriter{w: csv.NewWriter(w), encoding: encoding}
	header := []string{keyColumn + ":" + string(encoding), valueColumn + ":" + string(encoding)}
	return c, errors.Trace(c.w.Write(header))
}

func (c *csvWriter) Write(row Row) error {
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
		c.record[i] = word
	}
	return errors.Trace(c.w.Write(c.record[:]))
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
	if number.MatchString(word) {
		return word
	}
	var out strings.Builder
	for i, r := range word {
		if !strings.ContainsRune("=+-@＝＋－＠", r) || (i > 0 && word[i-1] != ';') {
			out.WriteRune(r)
			continue
		}
		for _, b := range []byte(string(r)) {
			fmt.Fprintf(&out, `\x%02x`, b)
		}
	}
	return out.String()
}
