package rowfile

import (
	"io"

	"github.com/pingcap/errors"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/shoal-kv/shoal/internal/files"
)

// Charset is the character set of a file without a byte-order mark, by its name in the WHATWG's Encoding
// Standard. Empty means UTF-8.
type Charset string

// String implements pflag.Value, as do Set and Type.
func (c *Charset) String() string { return string(*c) }

// Set refuses unknown names.
func (c *Charset) Set(name string) error {
	charset, err := htmlindex.Get(name)
	if err != nil {
		return errors.New("it must be a character set such as utf-8, windows-1252, shift_jis or utf-16le")
	}
	name, _ = htmlindex.Name(charset) // each result of Get has one
	*c = Charset(name)
	return nil
}

// Type is the name of the flag's value in help texts.
func (c *Charset) Type() string { return "name" }

// decode returns r in UTF-8. It leaves a file in UTF-8 as it is, so that invalid bytes cause an error and
// become no replacement characters.
func (c Charset) decode(r io.Reader) io.Reader {
	if charset, err := htmlindex.Get(string(c)); err == nil && c != "utf-8" {
		return files.TextIn(r, charset)
	}
	return files.Text(r)
}

var errNotUTF8 = errors.NewNoStackError("it is not UTF-8: say --charset windows-1252, or whichever character set the file has")
