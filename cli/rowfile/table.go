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

// expiresTitle names the third column of an export with TTLs. It has its form in its name, so that no column
// of another table is taken for it.
const expiresTitle = "expires:rfc3339"

// orderMark may begin each of several files that were joined.
const orderMark = "\ufeff"

// column is the index and form of a column.
type column struct {
	name  string
	index int
	form  form.Form
	// stated is set if the title names the form.
	stated bool
}

func (c *column) parse(record []string) ([]byte, error) {
	b, err := c.form.Parse(record[c.index])
	return b, errors.Annotate(err, form.Shorten(c.name))
}

// table determines which columns of a CSV are the key and the value.
type table struct {
	width  int // up to the last column with a name
	key    column
	values []column // several ones make a JSON object
	// expires is the index of the deadlines, or -1. expiring is Options.Expiring.
	expires  int
	expiring bool
	// nameless are the columns without a name, which must not have values. The first column is not among them:
	// programs number their rows there.
	nameless []int
	// names are those of the other columns, sorted and in lower case.
	names []string
	notes []string
	// byID is set if the key is the column id, although no option names it.
	byID bool
}

func newTable(header []string, opts Options) (t *table, err error) {
	t = &table{expires: -1, expiring: opts.Expiring}
	var columns []column
	for i, title := range header {
		switch title = strings.TrimSpace(strings.TrimPrefix(title, orderMark)); {
		case title == expiresTitle:
			t.expires, t.width = i, i+1
		case title != "":
			c := newColumn(title, i, opts.Plain)
			columns, t.names, t.width = append(columns, c), append(t.names, strings.ToLower(c.name)), i+1
		case i > 0:
			t.nameless = append(t.nameless, i)
		}
	}
	slices.Sort(t.names)
	if opts.KeyColumn == "" {
		if opts, err = t.choose(columns, opts); err != nil {
			return nil, err
		}
	}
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

// meaningful are names of columns that would change how a key or its value is stored.
var meaningful = []string{"encoding", "ttl", "expires"}

// unnamedError is the error for a header whose key column the user must name.
type unnamedError struct{ error }

// choose completes options that name no columns.
func (t *table) choose(columns []column, opts Options) (Options, error) {
	has := func(name string) bool { return slices.Contains(t.names, name) }
	var others []column
	for _, c := range columns {
		name, encoding, bad := strings.Cut(c.name, ":")
		if !strings.EqualFold(name, keyColumn) && !strings.EqualFold(name, valueColumn) {
			others = append(others, c)
		} else if bad {
			return opts, errors.Annotatef(c.form.Set(encoding), "column %s is in form %q", name, form.Shorten(encoding))
		}
	}
	switch pair := has(keyColumn) && has(valueColumn); {
	case pair && !slices.ContainsFunc(meaningful, has):
		opts.KeyColumn, opts.ValueColumns = keyColumn, []string{valueColumn}
		if len(others) > 0 {
			t.note("only the columns key and value are imported, and not " + list(others))
		}
	case !pair && has(keyColumn) != has("id") && (!has(valueColumn) || len(columns) == 2):
		if opts.KeyColumn = "id"; has(keyColumn) {
			opts.KeyColumn = keyColumn
		}
		t.byID = has("id")
		t.note("the keys are those of column " + opts.KeyColumn + ", and the other columns are the value")
	default:
		example := append(columns, column{name: "NAME"})[0]
		return opts, unnamedError{errors.Errorf("the columns are %s; the header must be key,value or key:FORM,value:FORM, "+
			"or --key-column and --value-column must say which columns are meant, such as --key-column %s",
			list(columns), form.Shorten(example.name))}
	}
	return opts, nil
}

func (t *table) note(choice string) {
	t.notes = append(t.notes, choice+"; --key-column and --value-column choose others")
}

// repeatedBy returns the table of a record that has this table's names, or nil.
func (t *table) repeatedBy(record []string, opts Options) *table {
	namesKey := func(field string) bool {
		name, _, _ := strings.Cut(strings.TrimPrefix(field, orderMark), ":")
		return strings.EqualFold(strings.TrimSpace(name), t.key.name)
	}
	if len(t.names) < 2 || !slices.ContainsFunc(record, namesKey) {
		return nil
	}
	next, err := newTable(record, opts)
	if err != nil || !slices.Equal(next.names, t.names) {
		return nil
	}
	return next
}

// namesForm reports whether a field is a title with a form.
func namesForm(field string) bool { return newColumn(strings.TrimSpace(field), 0, "").stated }

// newColumn parses a column's title: its name, optionally followed by a colon and its form.
func newColumn(title string, index int, plain form.Form) column {
	c := column{name: title, index: index, form: plain}
	if name, encoding, _ := strings.Cut(title, ":"); slices.Contains(form.Names, encoding) {
		c.name, c.form, c.stated = name, form.Form(encoding), true
	}
	return c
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

// sums are what a spreadsheet has in the first cell of the line below its rows.
var sums = []string{"total", "totals", "subtotal", "grand total", "sum"}

func isSum(cell string) bool { return slices.Contains(sums, strings.ToLower(strings.Trim(cell, " :"))) }

// checkWidth returns an error if a record has too few fields, or a value in a column without a name.
func (t *table) checkWidth(record []string) error {
	if len(record) < t.width || len(t.nameless) == 0 && filled(record[t.width:]) > 0 {
		return errors.Errorf("it has %d fields, and the header has %d", len(record), t.width)
	}
	for i := range record {
		_, nameless := slices.BinarySearch(t.nameless, i)
		if (nameless || i >= t.width) && strings.TrimSpace(record[i]) != "" {
			return errors.Errorf("it has %q in column %d, which has no name", form.Shorten(record[i]), i+1)
		}
	}
	return nil
}

// doubt returns the error for a line that may be something else than a row. Below a header that states the
// form of the keys, as that of an export does, such lines are rows.
func (t *table) doubt(what string) error {
	name := form.Shorten(t.key.name)
	return errors.Errorf("it may be %s and no row: delete it, or if it is a row, write %s:%s for %s in each header",
		what, name, t.key.form, name)
}

// row converts a record.
func (t *table) row(record []string) (row Row, err error) {
	if err := t.checkWidth(record); err != nil {
		return row, err
	}
	if !t.key.stated && len(t.names) > 1 && strings.TrimSpace(record[t.key.index]) == t.key.name {
		return row, t.doubt("the header of another table")
	}
	if id := record[t.key.index]; t.byID && !t.key.stated && isSum(id) {
		return row, errors.Errorf("its id is %q, so it may be a sum and no row: delete it, or say --key-column id", id)
	}
	if t.expires >= 0 {
		if row.Expires, err = parseExpires(record[t.expires], t.expiring); err != nil {
			return row, err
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
		return out, errors.Errorf("%q is not UTF-8, as JSON must be", form.Shorten(s))
	}
	var word bytes.Buffer
	enc := json.NewEncoder(&word)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(s); err != nil {
		return out, err
	}
	return append(out, bytes.TrimSuffix(word.Bytes(), []byte("\n"))...), nil
}
