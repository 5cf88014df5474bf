package shell

import (
	"strings"

	"github.com/pingcap/errors"
)

// words is a line divided into words.
type words struct {
	list []string
	// open is the position at which the last word begins, if the line ends within a word. Else it is the line's
	// length, where a new word would begin.
	open int
	// quote is the quote that is open at the end of the line; 0 if none.
	quote byte
	// comment is true if the line ends within a comment.
	comment bool
}

// Split divides a line into words. Blanks separate them, except between '…' or "…"; a word that begins with #
// begins a comment.
//
// A backslash usually stays in the word, because the escaped form of keys and values uses it: a\x00b and
// 'a\x00b' are the same word. It quotes the next character, and disappears, only before a blank, a quote or a
// # outside of quotes, and before " and \ within "…".
func Split(line string) ([]string, error) {
	w := split(line)
	if w.quote != 0 {
		return nil, errors.Errorf("the %c that opens at the end of %q is not closed", w.quote, line)
	}
	return w.list, nil
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

func split(line string) words {
	w := words{open: len(line)}
	var word strings.Builder
	inWord := false
	begin := func(i int) {
		if !inWord {
			inWord, w.open = true, i
		}
	}
	for i := 0; i < len(line); i++ {
		c := line[i]
		switch {
		case w.quote != 0 && c == w.quote:
			w.quote = 0
		case w.quote == 0 && (c == '\'' || c == '"'):
			begin(i)
			w.quote = c
		case c == '\\' && w.quote != '\'' && i+1 < len(line):
			begin(i)
			i++
			if !hides(w.quote, line[i]) {
				word.WriteByte(c) // keep both: \\ does not quote the next character
			}
			word.WriteByte(line[i])
		case w.quote == 0 && isBlank(c):
			if inWord {
				w.list = append(w.list, word.String())
				word.Reset()
				inWord = false
			}
			w.open = len(line)
		case c == '#' && w.quote == 0 && !inWord:
			w.comment = true
			return w
		default:
			begin(i)
			word.WriteByte(c)
		}
	}
	if inWord {
		w.list = append(w.list, word.String())
	}
	return w
}

// hides reports whether a backslash before c quotes it, within "…" or outside of quotes.
func hides(quote, c byte) bool {
	if quote == '"' {
		return c == '"' || c == '\\'
	}
	return isBlank(c) || c == '\'' || c == '"' || c == '#'
}

// join writes a word in such a way that Split reads it, within the open quote, if any.
func join(word string, quote byte) string {
	if quote != 0 {
		return string(quote) + word
	}
	var out strings.Builder
	for i := range len(word) {
		if hides(0, word[i]) {
			out.WriteByte('\\')
		}
		out.WriteByte(word[i])
	}
	return out.String()
}
