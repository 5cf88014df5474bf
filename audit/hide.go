package audit

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/shoal-kv/shoal/log"
)

// Users' keys occur in dozens of answers: as boundaries of regions, in placement rules, in the steps of
// operators. If each handler removed its own, the next new handler would forget to. So they are removed from
// the encoded JSON: by the names of their fields, and within texts by the forms that package log knows. A new
// field with a key must have one of the names of isKey.

// isKey reports whether a field or a parameter with this name has users' keys.
func isKey(name string) bool {
	name = strings.ToLower(name)
	return strings.HasSuffix(name, "_key") || strings.HasSuffix(name, "-key") || slices.Contains([]string{
		"key", "keys", "split_keys", "prefix", "start", "end", "range_end", "hex", "primary",
	}, name)
}

// isTag reports whether a field with this name has tags of transactions, which may name a tenant's customers.
func isTag(name string) bool { return name == "tag" || name == "tags" || name == "winner_tags" }

// isSecret reports whether a field with this name has a secret or a user's value, which no record may have.
func isSecret(name string) bool {
	return slices.Contains([]string{"value", "payload", "password", "hashedpassword", "secret", "token"},
		strings.ToLower(name))
}

// rewriter replaces the strings in JSON, which may arrive in any pieces. It keeps only the present string,
// because a list of regions may have hundreds of megabytes.
type rewriter struct {
	// replace returns the encoded string to write instead of one. field is empty for a label or outside of
	// objects.
	replace func(field string, quoted []byte) []byte
	levels  []level
	// text is the incomplete string, from its quote on. escaped is set after a backslash in it.
	text    []byte
	escaped bool
}

// level is an object or an array that has begun.
type level struct {
	// field is the name of the present field. The elements of an array have the name of the array.
	field string
	// object is set for an object, and wantsName before the name of each of its fields.
	object, wantsName bool
}

// append appends a rewritten piece to out.
func (x *rewriter) append(out, piece []byte) []byte {
	for _, b := range piece {
		if len(x.text) == 0 && b != '"' {
			x.structure(b)
			out = append(out, b)
			continue
		}
		ends := b == '"' && len(x.text) > 0 && !x.escaped
		if x.text, x.escaped = append(x.text, b), b == '\\' && !x.escaped; ends {
			out, x.text = append(out, x.rewritten()...), x.text[:0]
		}
	}
	return out
}

// structure follows a byte outside of strings.
func (x *rewriter) structure(b byte) {
	switch last := len(x.levels) - 1; {
	case b == '{':
		x.levels = append(x.levels, level{object: true, wantsName: true})
	case b == '[':
		x.levels = append(x.levels, level{field: x.field(0)})
	case last < 0:
	case b == '}' || b == ']':
		x.levels = x.levels[:last]
	case b == ',':
		x.levels[last].wantsName = x.levels[last].object
	}
}

// field returns the name of the present field, or of one that contains it.
func (x *rewriter) field(outward int) string {
	if outward >= len(x.levels) {
		return ""
	}
	return x.levels[len(x.levels)-1-outward].field
}

func (x *rewriter) rewritten() []byte {
	if last := len(x.levels) - 1; last >= 0 && x.levels[last].wantsName {
		x.levels[last].field, x.levels[last].wantsName = string(x.text[1:len(x.text)-1]), false
		return x.text
	}
	if outer := x.field(1); outer == "labels" || outer == "label_constraints" { // their keys are those of stores
		return x.replace("", x.text)
	}
	return x.replace(x.field(0), x.text)
}

// hidingWriter removes users' keys from an answer.
type hidingWriter struct {
	http.ResponseWriter
	json rewriter
	out  []byte
}

// WriteHeader implements http.ResponseWriter.
func (w *hidingWriter) WriteHeader(code int) {
	w.Header().Del("Content-Length")
	w.ResponseWriter.WriteHeader(code)
}

// Write implements http.ResponseWriter. Only the dashboard's own files pass unchanged.
func (w *hidingWriter) Write(b []byte) (int, error) {
	w.Header().Del("Content-Length")
	switch kind, _, _ := strings.Cut(w.Header().Get("Content-Type"), ";"); kind {
	case "text/html", "text/css", "text/javascript", "image/svg+xml":
		return w.ResponseWriter.Write(b)
	case "text/plain":
		w.out = log.Hide(b)
	default:
		w.json.replace = hidden
		w.out = w.json.append(w.out[:0], b)
	}
	_, err := w.ResponseWriter.Write(w.out)
	return len(b), err
}

// protoText matches the bytes of a protobuf message within an encoded error text, which may be cut off.
var protoText = regexp.MustCompile(`:\\"(?:[^\\"]|\\\\(?:\\["\\])?|\\u)*(?:\\")?`)

// hidden returns a string as a monitor sees it. A key becomes question marks in its own encoding, so that
// programs can still decode the answer. The empty key, which ends the key space, stays. A tag becomes empty.
func hidden(field string, quoted []byte) []byte {
	content := quoted[1 : len(quoted)-1]
	switch {
	case isTag(field):
		return []byte(`""`)
	case len(content) > 0 && isKey(field):
		if _, err := hex.AppendDecode(nil, content); err == nil {
			return []byte(`"3F3F"`) // valid as base64 too, which may consist of the same digits
		}
		return []byte(`"Pz8="`)
	case bytes.ContainsAny(content, " :"), bytes.Contains(content, []byte("replicas-")): // a text, or a rule's id
		return log.Hide(protoText.ReplaceAll(quoted, []byte(":?")))
	}
	return quoted
}

// redacted returns JSON as a record shows it.
func redacted(r log.Redaction, encoded []byte) string {
	x := rewriter{replace: func(field string, quoted []byte) []byte {
		content := string(quoted[1 : len(quoted)-1])
		switch {
		case content == "":
			return quoted
		case isSecret(field):
			return []byte(`"?"`)
		case isKey(field):
			return []byte(`"` + redactedKey(r, shortenedJSON(content)) + `"`)
		}
		shown := r.Line(quoted)
		return []byte(`"` + shortenedJSON(string(shown[1:len(shown)-1])) + `"`)
	}}
	return string(x.append(nil, encoded))
}

// shortenedJSON is shortened for the content of an encoded string. It does not cut within an escape.
func shortenedJSON(content string) string {
	var text string
	if len(content) <= maxField || json.Unmarshal([]byte(`"`+content+`"`), &text) != nil {
		return content
	}
	quoted, _ := json.Marshal(shortened(text)) // a string always encodes
	return string(quoted[1 : len(quoted)-1])
}

func redactedKey(r log.Redaction, key string) string {
	switch r {
	case log.HideData:
		return "?"
	case log.MarkData:
		return "‹" + markers.Replace(key) + "›"
	}
	return key
}

// markers escapes the characters that would begin or end a marked key.
var markers = strings.NewReplacer("‹", `\u2039`, "›", `\u203a`)
