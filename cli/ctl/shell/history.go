package shell

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/peterh/liner"
	"github.com/pingcap/errors"
)

// history keeps the typed lines in the editor and in a file. It appends every line to the file at once, so
// that no line is lost if several shells run at the same time or a shell is killed.
type history struct {
	editor historyAppender
	file   string // no file if empty
}

// historyAppender is the history of the line editor.
type historyAppender interface {
	AppendHistory(line string)
	ReadHistory(r io.Reader) (lines int, err error)
	WriteHistory(w io.Writer) (lines int, err error)
}

// openHistory reads the existing history. If it cannot be read, the history is empty.
func openHistory(editor historyAppender, file string) *history {
	h := &history{editor: editor, file: file}
	f, err := os.Open(file)
	if err != nil {
		return h
	}
	n, _ := editor.ReadHistory(f) // an unreadable history is empty
	_ = f.Close()                 // only reads
	if n > 2*liner.HistoryLimit {
		h.shorten()
	}
	return h
}

// shorten cuts the file to the lines that the editor keeps. If that fails, the file only stays long.
func (h *history) shorten() {
	tmp := h.file + ".new"
	f, err := os.OpenFile(tmp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return
	}
	_, err = h.editor.WriteHistory(f)
	if closeErr := f.Close(); err == nil && closeErr == nil {
		_ = os.Rename(tmp, h.file)
	}
}

// longestLine is the longest line that the editor reads back, in bytes; it stops reading a file at a longer
// one.
const longestLine = 4000

// add appends a line, unless it begins with a blank, as other shells do.
func (h *history) add(line string) error {
	if strings.HasPrefix(line, " ") {
		return nil
	}
	h.editor.AppendHistory(line)
	if h.file == "" || len(line) > longestLine || !utf8.ValidString(line) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(h.file), 0o700); err != nil {
		return errors.Trace(err)
	}
	f, err := os.OpenFile(h.file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return errors.Trace(err)
	}
	_, err = f.WriteString(line + "\n")
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return errors.Trace(err)
}
