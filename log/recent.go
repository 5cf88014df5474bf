package log

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"regexp"
	"sync"
	"time"
)

const (
	// recentLimit is the memory for the latest lines, in bytes. The lines use at least half of it once that many
	// bytes were logged.
	recentLimit = 1 << 20
	// longestRecent is the length at which lines are cut, so that one of them does not displace all others.
	longestRecent = 16 << 10
)

// Recent keeps the end of a log in memory, so that bug reports contain it wherever the lines go. It is an
// http.Handler that writes the lines without users' keys and values.
type Recent struct {
	mu   sync.Mutex
	text []byte // whole lines
	// queue leads to the log's destination; nil if there is none.
	queue *queue
}

// Blocked reports whether the latest lines are only here, because the log's destination hangs or fails. r may
// be nil.
func (r *Recent) Blocked() bool { return r != nil && r.queue != nil && r.queue.blocked(time.Now()) }

// Write implements io.Writer. Its argument must consist of whole lines.
func (r *Recent) Write(lines []byte) (int, error) {
	text := lines
	if len(text) > longestRecent {
		text = Hide(text) // Hide cannot recognize a key without its end
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(text) > longestRecent {
		r.text = append(append(r.text, text[:longestRecent]...), "…\n"...)
	} else {
		r.text = append(r.text, text...)
	}
	if len(r.text) > recentLimit {
		r.text = append(r.text[:0], wholeLines(r.text[len(r.text)-recentLimit/2:])...)
	}
	return len(lines), nil
}

// continueFrom reads the end of an existing log file, which may show why the previous process ended.
func (r *Recent) continueFrom(name string) {
	f, err := os.Open(name)
	if err != nil {
		return // the report then only has fewer lines
	}
	defer func() { _ = f.Close() }() // only read from
	info, err := f.Stat()
	if err != nil {
		return
	}
	from := max(0, info.Size()-recentLimit/2)
	text, err := io.ReadAll(io.NewSectionReader(f, from, recentLimit/2))
	if err != nil {
		return
	}
	if from > 0 {
		text = wholeLines(text)
	}
	text = text[:bytes.LastIndexByte(text, '\n')+1] // a crash can cut off the last line, in the middle of a key
	r.mu.Lock()
	defer r.mu.Unlock()
	r.text = append(r.text, text...)
}

// wholeLines omits the incomplete line at the beginning.
func wholeLines(text []byte) []byte {
	_, whole, _ := bytes.Cut(text, []byte("\n"))
	return whole
}

// ServeHTTP implements http.Handler.
func (r *Recent) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	r.mu.Lock()
	text := bytes.Clone(r.text)
	r.mu.Unlock()
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(Hide(text)) // the client may have disconnected
}

// marked matches the text that MarkData has marked.
var marked = regexp.MustCompile(`‹[^›\n]*›`)

// Hide replaces users' keys and values in lines of a log, or in other messages, by ?.
func Hide(text []byte) []byte {
	hidden := make([]byte, 0, len(text))
	for line := range bytes.Lines(text) {
		hidden = append(hidden, marked.ReplaceAll(HideData.Line(line), []byte("?"))...)
	}
	return hidden
}
