package files

import (
	"bytes"
	"io"
	"os"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text returns the text of r without its byte-order mark, and in UTF-8 if the mark is that of UTF-16. All
// other bytes pass unchanged, valid UTF-8 or not.
func Text(r io.Reader) io.Reader { return TextIn(r, encoding.Nop) }

// TextIn is Text for a file that is in a character set, unless it has a byte-order mark.
func TextIn(r io.Reader, charset encoding.Encoding) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(charset.NewDecoder()))
}

// ReadText is os.ReadFile for text that users have edited: it returns what Text returns.
func ReadText(name string) ([]byte, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(Text(bytes.NewReader(b)))
}
