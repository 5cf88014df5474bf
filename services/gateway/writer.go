package gateway

import (
	"io"
	"net/http"
	"slices"
	"time"
)

// writeStep is the number of bytes that the socket must accept within writeTimeout. A client may have to read
// far more in that time, because the kernel wakes a blocked writer only when much of its buffer is free. So
// the deadline can also cut a large answer whose client reads slowly but steadily.
const writeStep = 32 << 10

// answerWriter extends the deadline of an answer while the socket accepts data, up to wholeBodyTimeout. A
// short deadline for the whole answer would cut a large value on a slow link. With only a long one, a client
// that hangs would hold the answer's memory for minutes.
type answerWriter struct {
	http.ResponseWriter
	// end is the latest deadline.
	end time.Time
	// written counts the bytes since the deadline was set.
	written int
}

// startTimeout must precede an answer, and each event of a stream.
func (w *answerWriter) startTimeout() {
	w.end = time.Now().Add(wholeBodyTimeout)
	w.extendDeadline()
}

func (w *answerWriter) extendDeadline() {
	w.written = 0
	remaining := min(writeTimeout, time.Until(w.end))
	// It fails only if the next write fails too.
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(remaining))
}

// announce precedes a write of a number of bytes.
func (w *answerWriter) announce(size int) {
	if w.written+size > writeStep {
		w.extendDeadline()
	}
	w.written += size
}

// Write implements io.Writer.
func (w *answerWriter) Write(b []byte) (total int, err error) {
	for part := range slices.Chunk(b, writeStep) {
		w.announce(len(part))
		n, err := w.ResponseWriter.Write(part)
		total += n
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

// WriteString implements io.StringWriter. Keys and values never pass it, so its texts need no division.
func (w *answerWriter) WriteString(text string) (int, error) {
	w.announce(len(text))
	return io.WriteString(w.ResponseWriter, text)
}

// Unwrap lets an http.ResponseController flush the answer.
func (w *answerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
