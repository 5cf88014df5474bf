package rowfile

import (
	"bufio"
	"bytes"
	"encoding/csv"
	stderrors "errors"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
)

// The header of a table is its first line that names the columns of the keys and values, with any delimiter.
// Reports and spreadsheets put titles and comments above it. Some programs write the header itself as a
// comment, so a comment that names the columns is the header if a row follows it.

const (
	// mostTitles is the number of lines that may precede the header, and longestHeader the bytes of them all.
	mostTitles    = 30
	longestHeader = 256 << 10
)

// commentMark begins a comment that may have delimiters. A row may begin with # alone, as in "#42,open".
const commentMark = "# "

// dialect is the way in which a file writes its records.
type dialect struct {
	delimiter Delimiter
	// spaced is set if a blank follows each delimiter of the header, and padded if one follows a name. Such
	// blanks are then no data in the rows either.
	spaced, padded bool
}

// tabbed reports whether quotes may be data. psql, mysql and cut write cells between tabs as they are.
func (d dialect) tabbed() bool { return d.delimiter == '\t' }

func (d dialect) reader(r io.Reader) *csv.Reader {
	records := csv.NewReader(r)
	records.Comma, records.TrimLeadingSpace, records.FieldsPerRecord = rune(d.delimiter), d.spaced, -1
	records.LazyQuotes = d.tabbed() // bounded refuses what this would misread
	return records
}

// split returns the fields of a line, and the dialect that it has if it is the header.
func split(line string, delimiter Delimiter) (fields []string, d dialect, err error) {
	sep := string(rune(delimiter))
	// Between tabs, package csv would take an empty field for a blank.
	d = dialect{delimiter: delimiter, spaced: sep != "\t" && strings.Contains(line, sep+" ")}
	fields, err = d.reader(strings.NewReader(line)).Read()
	d.spaced = d.spaced && strings.Count(line, sep+" ") >= filled(fields)-1
	d.padded = slices.ContainsFunc(fields, func(name string) bool { return strings.HasSuffix(name, " ") })
	return fields, d, err
}

// filled returns the number of fields that are not blank.
func filled(fields []string) (n int) {
	for _, field := range fields {
		if strings.TrimSpace(field) != "" {
			n++
		}
	}
	return n
}

// isComment also accepts the fence around a table that was copied from Markdown.
func isComment(line string) bool {
	return strings.HasPrefix(line, "#") || strings.HasPrefix(line, "//") || strings.HasPrefix(line, "```")
}

// headerSearch reads the lines up to the header. Afterwards r begins with the line that follows it.
type headerSearch struct {
	r    *bufio.Reader
	opts Options
	room int    // the bytes that may still be read
	read []byte // those that were read
	// lines is the number of lines that were read, and loneCR is set if the last one ended with CR alone.
	lines   int
	loneCR  bool
	quoted  bool // the header has quotes
	titles  []numbered
	comment numbered // the last one
	// wrong is the reason why the widest line is no header. widest is the number of its fields.
	wrong  *RowError
	widest int
}

type numbered struct {
	text string
	line int
}

// find returns the table of the header.
func (h *headerSearch) find() (*table, dialect, error) {
	var commented *headerSearch // the state after a comment that names the columns
	for h.lines <= mostTitles {
		first := h.lines + 1
		text, err := h.next()
		if err == io.EOF || err != nil && h.room == 0 && (h.wrong != nil || commented != nil) {
			break
		}
		if err != nil {
			return nil, dialect{}, &RowError{Line: first, Err: err}
		}
		if d, ok := announced(text); ok {
			h.opts.Delimiter = d
			continue
		}
		if strings.Trim(text, " "+delimiters) == "" {
			continue
		}
		if strings.HasPrefix(text, commentMark) {
			h.comment = numbered{text, first}
			if t, _ := h.tryComment(); t != nil && (commented == nil || len(commented.titles) == len(h.titles)) {
				state := *h
				commented = &state
			}
			continue
		}
		t, d := h.try(numbered{text, first})
		if commented != nil && commented.fits(text, t) {
			if t == nil {
				break
			}
			return nil, d, &RowError{Line: first, Err: errors.Errorf("the header may be %q, or %q above it: "+
				"delete the comment, or if it is the header, its #", form.Shorten(text), form.Shorten(commented.comment.text))}
		}
		if t != nil {
			h.quoted = strings.Contains(text, `"`)
			return t, d, h.checkTitles(t, d)
		}
		h.titles = append(h.titles, numbered{text, first})
	}
	if commented != nil {
		commented.r = bufio.NewReader(io.MultiReader(bytes.NewReader(h.read[len(commented.read):]), h.r))
		*h = *commented
		t, d := h.tryComment()
		h.quoted = strings.Contains(h.comment.text, `"`)
		return t, d, h.checkTitles(t, d)
	}
	if h.wrong == nil {
		h.wrong = &RowError{Line: 1, Err: errors.New("the file is empty; a CSV begins with key,value, or with the names of its columns")}
	}
	return nil, dialect{}, h.wrong
}

// fits reports whether a line can be a row below the last comment. own is the table that the line itself
// describes, or nil. A line is certainly a header if it states forms, or if each of its names is key, value
// or the end of one in the comment, as below "# columns: id, name".
func (h *headerSearch) fits(line string, own *table) bool {
	t, d := h.tryComment()
	unknown := func(name string) bool {
		return name != keyColumn && name != valueColumn &&
			!slices.ContainsFunc(t.names, func(known string) bool { return strings.HasSuffix(" "+known, " "+name) })
	}
	fields, _, err := split(line, d.delimiter)
	return err == nil && t.checkWidth(fields) == nil &&
		(own == nil || !own.key.stated && slices.ContainsFunc(own.names, unknown))
}

// tryComment returns the table that the last comment describes with or without its mark, or nil.
func (h *headerSearch) tryComment() (*table, dialect) {
	aside := headerSearch{opts: h.opts} // why a comment is no header is of no interest
	if t, d := aside.try(h.comment); t != nil {
		return t, d
	}
	return aside.try(numbered{text: strings.TrimPrefix(h.comment.text, commentMark)})
}

// next returns the next line. It includes the following ones while a quoted field is open.
func (h *headerSearch) next() (string, error) {
	var line []byte
	for quoted := false; ; h.room-- {
		b, err := h.r.ReadByte()
		if err == nil {
			h.read = append(h.read, b)
		}
		switch {
		case err == io.EOF && len(line) > 0:
			h.lines++
			return string(line), nil
		case err != nil:
			return "", err
		case h.room == 0:
			return "", tooLong(min(h.opts.Limit, longestHeader))
		case b == '"' && (quoted || len(line) == 0 || strings.IndexByte(delimiters+`"`, line[len(line)-1]) >= 0):
			quoted = !quoted
		case b == '\r' && h.atLF():
			continue
		case b == '\r' || b == '\n':
			h.loneCR = b == '\r'
			if h.lines++; !quoted {
				return string(line), nil
			}
		}
		line = append(line, b)
	}
}

func (h *headerSearch) atLF() bool {
	next, _ := h.r.Peek(1) // the next read returns the error again
	return string(next) == "\n"
}

// try returns the table that a line describes, or nil.
func (h *headerSearch) try(l numbered) (*table, dialect) {
	candidates := []byte(delimiters)
	if h.opts.Delimiter != 0 {
		candidates = []byte{byte(h.opts.Delimiter)}
	}
	for _, delimiter := range candidates {
		var t *table
		fields, d, err := split(l.text, Delimiter(delimiter))
		switch {
		case !utf8.ValidString(l.text) || strings.ContainsRune(l.text, 0):
			err = errNotUTF8
		case err != nil:
			err = explain(err)
		default:
			t, err = newTable(fields, h.opts)
		}
		if err == nil {
			return t, d
		}
		if above, _, _ := split(h.comment.text, d.delimiter); stderrors.As(err, new(unnamedError)) &&
			h.comment.line == l.line-1 && len(above) == len(fields) {
			err = errors.Errorf("the header may be %q, or %q above it: --key-column must name a column of the right one",
				form.Shorten(l.text), form.Shorten(h.comment.text))
		}
		if n := filled(fields); h.wrong == nil || n > h.widest {
			h.wrong, h.widest = &RowError{Line: l.line, Err: err}, n
		}
	}
	return nil, dialect{}
}

// checkTitles returns an error if a line above the header may be a row, which an import must not lose.
func (h *headerSearch) checkTitles(t *table, d dialect) error {
	for _, title := range h.titles {
		fields, _, err := split(title.text, d.delimiter)
		if err != nil || isComment(title.text) || filled(fields) < 2 {
			continue
		}
		if filled(fields) == len(t.names) || t.checkWidth(fields) == nil {
			return &RowError{Line: h.lines, Err: errors.Errorf("line %d above it, %q, may be a title or a row: "+
				"begin a title with #, or move a row below the header; if the header is another line, "+
				"--key-column must name one of its columns", title.line, form.Shorten(title.text))}
		}
	}
	return nil
}
