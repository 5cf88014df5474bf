package log

import (
	"fmt"
	"io"
	"regexp"

	"github.com/pingcap/errors"
)

// Redaction determines how the log shows users' keys and values. In a configuration file it is a word or, as
// in TiKV, true or false.
type Redaction string

// The kinds of redaction.
const (
	ShowData Redaction = "off"    // as they are
	HideData Redaction = "on"     // as ?
	MarkData Redaction = "marker" // between ‹ and ›, for tools that hide them later
)

// UnmarshalTOML implements toml.Unmarshaler.
func (r *Redaction) UnmarshalTOML(value any) error {
	switch value {
	case true:
		*r = HideData
	case false:
		*r = ShowData
	case string(ShowData), string(HideData), string(MarkData):
		*r = Redaction(value.(string))
	default:
		return errors.Errorf("redact-info-log is %v; it must be off, on or marker", value)
	}
	return nil
}

// Key is a user's key in a field of a log, for zap.Stringer.
type Key []byte

// String returns the key in a form that a Redaction recognizes.
func (k Key) String() string { return fmt.Sprintf("key %X", []byte(k)) }

// userData matches keys and values in a line. Messages show them as hexadecimal digits after one of these
// words, as the boundaries of a range, or in quotes, as protobuf does with every field. The text of an error
// also reaches clients, so it has no marks. Instead, test/arch finds each byte slice that enters a message or
// a field by its type, and fails if these patterns would miss it.
var userData = []*regexp.Regexp{
	regexp.MustCompile(`(\b(?:[a-z_]*key:?|value|first|after|start|end|split at|(?:begins?|ends?|go on|not) at|damaged:|` +
		`malformed [a-z' ]+) )([0-9A-Fa-f]{2,})()\b`),
	regexp.MustCompile(`(\[)([0-9A-Fa-f]*, [0-9A-Fa-f]*)(\))`),
	regexp.MustCompile(`((?:\bkey |\w:)\\")((?:[^\\]|\\\\(?:\\["\\]|[^\\]))*)(\\")`),
	regexp.MustCompile(`((?:^|[^-\w])replicas-)([\w.]*-[\w.]*)()`), // the rules of `ctl placement replicas`
}

// redactor hides or marks users' data in each line.
type redactor struct {
	to   io.Writer
	mark bool
}

// Line returns a line as the log shows it.
func (r Redaction) Line(line []byte) []byte {
	if r == HideData || r == MarkData {
		return redactor{mark: r == MarkData}.redact(line)
	}
	return line
}

// over returns a writer for lines of the log.
func (r Redaction) over(w io.Writer) io.Writer {
	if r == HideData || r == MarkData {
		return redactor{w, r == MarkData}
	}
	return w
}

// Write implements io.Writer.
func (r redactor) Write(line []byte) (int, error) {
	_, err := r.to.Write(r.redact(line))
	return len(line), err
}

func (r redactor) redact(line []byte) []byte {
	instead := []byte("${1}?${3}")
	if r.mark {
		instead = []byte("${1}‹${2}›${3}")
	}
	for _, data := range userData {
		line = data.ReplaceAll(line, instead)
	}
	return line
}
