package rowfile

import (
	"strings"

	"github.com/pingcap/errors"
)

// Delimiter separates the columns of a CSV. As a flag it is the character or its name.
type Delimiter byte

// Delimiters are the possible values of a flag that takes a delimiter.
var Delimiters = []string{"comma", "semicolon", "tab", "pipe"}

// delimiters are the characters, in the same order.
const delimiters = ",;\t|"

// String implements pflag.Value, as do Set and Type.
func (d *Delimiter) String() string {
	if i := strings.IndexByte(delimiters, byte(*d)); i >= 0 {
		return Delimiters[i]
	}
	return ""
}

// Set refuses unknown delimiters.
func (d *Delimiter) Set(word string) error {
	for i, name := range Delimiters {
		if word == name || word == delimiters[i:i+1] || (word == `\t` && name == "tab") {
			*d = Delimiter(delimiters[i])
			return nil
		}
	}
	return errors.New("it must be comma, semicolon, tab or pipe")
}

// Type is the name of the flag's value in help texts.
func (d *Delimiter) Type() string { return "delimiter" }

// announced reads the line sep=; with which spreadsheets declare their delimiter.
func announced(line string) (d Delimiter, ok bool) {
	sep, ok := strings.CutPrefix(line, "sep=")
	return d, ok && len(sep) == 1 && d.Set(sep) == nil
}
