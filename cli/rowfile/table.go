package rowfile

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
)

// The columns of a CSV that "kv export" writes, each followed by a colon and its form.
const (
	keyColumn   = "key"
	valueColumn = "value"
)

// column is the index and form of a column.
type column struct {
	name  string
	index int
	form  form.Form
}

func (c *column) parse(record []string) ([]byte, error) {
	b, err := c.form.Parse(record[c.index])
	return b, errors.Annotate(err, form.Shorten(c.name))
}

// table determines which columns of a CSV are the key and the value.
type table struct {
	width  int
	key    column
	values []column // several ones make a JSON object
	// nameless are the columns without a name, which must not have values: spreadsheets add some at the end.
	nameless []int
	// guessed is the name of the key column if the caller did not name it.
	guessed string
}

func newTable(header []string, opts Options) (*table, error) {
	t := &table{width: len(header)}
	var columns []column
	for i, title := range header {
		if title = strings.TrimSpace(title); title == "" { // as in "id, name"
			t.nameless = append(t.nameless, i)
		} else {
			columns = append(columns, newColumn(title, i, opts.Plain))
		}
	}
	if opts.KeyColumn == "" {
		if t.guessed = idColumn(columns); t.guessed == "" {
			return t, t.pair(columns)
		}
		opts.KeyColumn = t.guessed
	}
	var err error
	if t.key, err = findColumn(columns, opts.KeyColumn); err != nil {
		return nil, err
	}
	if len(opts.ValueColumns) == 0 {
		t.values = slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return c.index == t.key.index })
	}
	for _, name := range opts.ValueColumns {
		value, err := findColumn(columns, name)
		if err != nil {
			return nil, err
		}
		t.values = append(t.values, value)
	}
	if len(t.values) == 0 {
		return nil, errors.Errorf("there is no column beside %s that could be the value", form.Shorten(t.key.name))
	}
	return t, nil
}

// idColumn returns the column named id, which is the key if no column is named key or value.
func idColumn(columns []column) (id string) {
	for _, c := range columns {
		switch strings.ToLower(c.name) {
		case keyColumn, valueColumn:
			return ""
		case "id":
			id = c.name
		}
	}
	return id
}

// newColumn parses a column's title: its name, optionally followed by a colon and its form.
func newColumn(title string, index int, plain form.Form) column {
	c := column{name: title, index: index, form: plain}
	if name, encoding, given := strings.Cut(title, ":"); given && c.form.Set(encoding) == nil {
		c.name = name
	}
	return c
}

// pair selects the columns of a table of keys and values.
func (t *table) pair(columns []column) error {
	t.values = make([]column, 1)
	found := 0
	for _, c := range columns {
		name, encoding, bad := strings.Cut(c.name, ":")
		switch strings.ToLower(name) {
		case keyColumn:
			t.key, found = c, found|1
		case valueColumn:
			t.values[0], found = c, found|2
		default:
			continue
		}
		if bad {
			return errors.Annotatef(c.form.Set(encoding), "column %s is in form %q", name, form.Shorten(encoding))
		}
	}
	if len(columns) != 2 || found != 3 {
		example := append(columns, column{name: "NAME"})[0]
		return errors.Errorf("the columns are %s; the first line must be key,value or key:FORM,value:FORM, "+
			"or --key-column and --value-column must say which columns are meant, such as --key-column %s",
			list(columns), form.Shorten(example.name))
	}
	return nil
}

// findColumn returns the column with this name. It ignores case only if no name matches exactly.
func findColumn(columns []column, name string) (column, error) {
	named := func(equal func(a, b string) bool) []column {
		return slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return !equal(c.name, name) })
	}
	found := named(func(a, b string) bool { return a == b })
	if len(found) == 0 {
		found = named(strings.EqualFold)
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return column{}, errors.Errorf("there is no column %q; there are %s", name, list(columns))
	default:
		return column{}, errors.Errorf("there are %d columns %q", len(found), name)
	}
}

// list names the first columns for an error. In a file without a header, the names are values of any size.
func list(columns []column) string {
	const most = 40
	var names []string
	for _, c := range columns[:min(len(columns), most)] {
		names = append(names, form.Shorten(c.name))
	}
	if len(columns) > most {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}

// row converts a record.
func (t *table) row(record []string) (row Row, err error) {
	if len(record) != t.width {
		return row, errors.Errorf("it has %d fields, and the header has %d", len(record), t.width)
	}
	for _, i := range t.nameless {
		if record[i] != "" {
			return row, errors.Errorf("it has %q in column %d, which has no name", form.Shorten(record[i]), i+1)
		}
	}
	if row.Key, err = t.key.parse(record); err != nil {
		return row, err
	}
	if len(t.values) == 1 {
		row.Value, err = t.values[0].parse(record)
		return row, err
	}
	row.Value, err = t.object(record)
	return row, err
}

// object makes a JSON object of several columns, in their order. All its values are strings, because a CSV
// does not distinguish 007 from 7.
func (t *table) object(record []string) ([]byte, error) {
	out := []byte{'{'}
	for i, col := range t.values {
		value, err := col.parse(record)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			out = append(out, ',')
		}
		if out, err = appendString(out, col.name); err != nil {
			return nil, errors.Annotatef(err, "the name of column %d", col.index+1)
		}
		out = append(out, ':')
		if out, err = appendString(out, string(value)); err != nil {
			return nil, errors.Annotate(err, form.Shorten(col.name))
		}
	}
	return append(out, '}'), nil
}

// appendString appends a JSON string.
func appendString(out []byte, s string) ([]byte, error) {
	if !utf8.ValidString(s) {
		return out, errors.Errorf("%q is not UTF-8, as JSON must be; save the file as UTF-8", form.Shorten(s))
	}
	var word bytes.Buffer
	enc := json.NewEncoder(&word)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(s); err != nil {
		return out, err
	}
	return append(out, bytes.TrimSuffix(word.Bytes(), []byte("\n"))...), nil
}
