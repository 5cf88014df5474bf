package gateway

import (
	"encoding/base64"
	"fmt"
	"io"
	"strconv"
	"unicode/utf8"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/form"
)

// Rows are written piece by piece, and not with encoding/json, which needs each answer in memory. A value of
// 8 MiB of zeros has 48 MiB as JSON. The writers keep their first error, so none is checked here.

// rowFormat selects the encoding and the fields of a row.
type rowFormat struct {
	// encoding is Text if only rows that are not UTF-8 need base64.
	encoding       form.Form
	value, version bool
}

// write writes a row in the form of `shoal ctl kv export`.
func (f rowFormat) write(w io.Writer, r *kvclient.Row) {
	f.writeFields(w, r)
	put(w, "}")
}

// writeChange writes a change. One of a transaction has its timestamp, and with old its former value.
func (f rowFormat) writeChange(w io.Writer, c *change, old bool) {
	if old && !utf8.Valid(c.old) {
		f.encoding = form.Base64
	}
	encoding := f.writeFields(w, &c.Row)
	if old {
		put(w, `,"old":`)
		writeValue(w, c.old, encoding)
	}
	if c.commitTS != 0 {
		put(w, `,"timestamp":`+jsonTimestamp(c.commitTS))
	}
	put(w, "}")
}

// writeFields writes a row without its closing brace, and returns its encoding.
func (f rowFormat) writeFields(w io.Writer, r *kvclient.Row) form.Form {
	encoding := f.encoding
	if encoding == form.Text && (!utf8.Valid(r.Key) || f.value && !utf8.Valid(r.Value)) {
		encoding = form.Base64
	}
	put(w, `{"key":`)
	writeString(w, r.Key, encoding)
	if f.value {
		put(w, `,"value":`)
		writeValue(w, r.Value, encoding)
	}
	if f.version {
		put(w, `,"version":`+quotedOrNull(r.Version))
	}
	put(w, `,"encoding":"`+string(encoding)+`"`)
	return encoding
}

func writeValue(w io.Writer, value []byte, encoding form.Form) {
	if value == nil {
		put(w, "null")
	} else {
		writeString(w, value, encoding)
	}
}

func put(w io.Writer, text string) { _, _ = io.WriteString(w, text) }

// escapes has the JSON escapes by byte.
var escapes = func() (e [256]string) {
	for b := range 0x20 {
		e[b] = fmt.Sprintf(`\u%04x`, b)
	}
	e['"'], e['\\'], e['\n'], e['\r'], e['\t'] = `\"`, `\\`, `\n`, `\r`, `\t`
	return e
}()

func writeString(w io.Writer, b []byte, encoding form.Form) {
	put(w, `"`)
	defer put(w, `"`)
	if encoding == form.Base64 {
		encoder := base64.NewEncoder(base64.StdEncoding, w)
		_, _ = encoder.Write(b)
		_ = encoder.Close()
		return
	}
	written := 0
	for i, c := range b {
		if escapes[c] != "" {
			_, _ = w.Write(b[written:i])
			put(w, escapes[c])
			written = i + 1
		}
	}
	_, _ = w.Write(b[written:])
}

// quotedOrNull returns a text that needs no escapes as JSON.
func quotedOrNull(text string) string {
	if text == "" {
		return "null"
	}
	return `"` + text + `"`
}

// jsonTimestamp returns a string, because JavaScript rounds numbers above 2^53. 0 means no timestamp.
func jsonTimestamp(ts uint64) string {
	if ts == 0 {
		return "null"
	}
	return quotedOrNull(strconv.FormatUint(ts, 10))
}

// writeList writes n elements as a JSON list.
func writeList(w io.Writer, n int, element func(i int)) {
	put(w, "[")
	for i := range n {
		if i > 0 {
			put(w, ",")
		}
		element(i)
	}
	put(w, "]")
}
