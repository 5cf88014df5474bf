package log

import (
	"io"
	"strconv"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/userdata"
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

// Line returns a line as the log shows it. Package userdata determines which parts are users' data.
func (r Redaction) Line(line []byte) []byte {
	switch r {
	case HideData:
		return userdata.Hide(line)
	case MarkData:
		return userdata.Mark(line)
	}
	return line
}

// Text is Line for a message whose quotes are not escaped yet.
func (r Redaction) Text(message string) string {
	shown, err := strconv.Unquote(string(r.Line([]byte(strconv.Quote(message)))))
	if err != nil {
		return "?" // no pattern breaks an escape, but no key may be shown if one does
	}
	return shown
}

// over returns a writer for lines of the log.
func (r Redaction) over(w io.Writer) io.Writer { return redactor{w, r} }

type redactor struct {
	to        io.Writer
	redaction Redaction
}

// Write implements io.Writer.
func (r redactor) Write(line []byte) (int, error) {
	if _, err := r.to.Write(r.redaction.Line(line)); err != nil {
		return 0, err
	}
	return len(line), nil
}
