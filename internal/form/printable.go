package form

import (
	"fmt"
	"strings"
	"unicode"
)

// Printable replaces the control characters of a text, except for line ends and tabs, by \xNN. Names in a
// cluster and answers of servers can contain control characters, and a terminal would execute them.
func Printable(text string) string {
	harmful := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }
	if !strings.ContainsFunc(text, harmful) {
		return text
	}
	var out strings.Builder
	for _, r := range text {
		if harmful(r) {
			fmt.Fprintf(&out, `\x%02x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}
