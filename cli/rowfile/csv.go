package rowfile

import (
	"bufio"
	"encoding/csv"
	stderrors "errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pingcap/errors"
)

type csvReader struct {
	src  io.Reader
	opts Options
	// These are set once the header is read. above is the number of lines up to its end.
	table   *table
	dialect dialect
	input   *bounded
	records *csv.Reader
	above   int

	row, line int
	ahead     *entry // was read, and is not returned yet
	notes     []string
	repeated  bool  // a header has appeared again
	doubted   bool  // a row has looked like the header
	err       error // the reason for the end
}

// entry is a row, or the reason why there is none.
type entry struct {
	row  Row
	line int
	err  error
	// joined is set if a repeated header precedes it.
	joined bool
	// ifJoined is its error if a header follows it, and ifLast if the file ends with it. Titles and footers
	// stand there, and in any other place the same line is a row.
	ifJoined, ifLast error
}

func (c *csvReader) Line() int { return c.line }

func (c *csvReader) Notes() []string { return c.notes }

func (c *csvReader) Next() (row Row, err error) {
	if c.table == nil && c.err == nil {
		c.err = c.readHeader()
	}
	if c.err != nil {
		return Row{}, c.err
	}
	c.row++
	e := c.ahead
	if c.ahead = nil; e == nil {
		e = c.scan()
	}
	if e.err == nil && e.ifJoined != nil {
		if c.ahead = c.scan(); c.ahead.joined {
			e.err = e.ifJoined
		} else if c.ahead.err == io.EOF {
			e.err = e.ifLast
		}
	}
	if c.line, c.err = e.line, e.err; e.err != nil && e.err != io.EOF {
		c.err = &RowError{Row: c.row, Line: c.line, Err: e.err}
	}
	return e.row, c.err
}

func (c *csvReader) readHeader() (err error) {
	search := headerSearch{r: bufio.NewReader(c.src), opts: c.opts, room: min(c.opts.Limit, longestHeader)}
	if c.table, c.dialect, err = search.find(); err != nil {
		return err
	}
	c.input = &bounded{r: search.r, delimiter: byte(c.dialect.delimiter), limit: c.opts.Limit, loneCR: search.loneCR}
	exported := c.table.key.stated && c.table.values[0].stated
	c.input.rareQuotes = c.dialect.tabbed() && !search.quoted && !exported
	c.records, c.above, c.notes = c.dialect.reader(c.input), search.lines, c.table.notes
	c.records.ReuseRecord = true
	if len(search.titles) > 0 {
		c.notes = append(c.notes, fmt.Sprintf("the header is line %d, and the lines above it are no rows", c.above))
	}
	return nil
}

// scan returns the next line that is a row, or may be one. A comment with the fields of a row is certainly
// a comment only above a header.
func (c *csvReader) scan() *entry {
	var comment *entry
	for joined := false; ; {
		record, line, err := c.read()
		switch {
		case err == nil && c.isEmpty(record):
		case err == nil && c.adoptHeader(record, line):
			comment, joined = nil, true
		case err == nil && strings.HasPrefix(record[0], commentMark) && !c.table.key.stated:
			if comment == nil && c.table.checkWidth(record) == nil {
				comment = &entry{line: line, err: c.table.doubt("a comment"), joined: joined}
			}
		case comment != nil:
			return comment
		case err != nil:
			return &entry{line: line, err: err, joined: joined}
		default:
			e := &entry{line: line, joined: joined}
			c.convert(record, e)
			return e
		}
	}
}

var errCommentOrRow = errors.New("it may be a comment on the next header: delete it, or if it is a row, " +
	"import the joined files one by one")

// convert fills an entry from a record.
func (c *csvReader) convert(record []string, e *entry) {
	t := c.table
	for i := 0; c.dialect.padded && i < len(record); i++ {
		record[i] = strings.TrimRight(record[i], " ")
	}
	switch e.row, e.err = t.row(record); {
	case e.err != nil:
	case t.key.stated:
		if strings.HasPrefix(record[0], commentMark) {
			e.ifJoined = errCommentOrRow
		}
	case c.opts.KeyColumn == "" && c.row > 1 && isSum(record[t.key.index]):
		e.ifJoined = t.doubt("a sum")
		e.ifLast = e.ifJoined
	case len(t.names) > 1 && filled(record[1:]) == 0:
		if e.ifJoined = t.doubt("a title"); len(t.values) > 1 { // a single value is often empty
			e.ifLast = t.doubt("a footer")
		}
	}
}

// read returns the next record and its line.
func (c *csvReader) read() (record []string, line int, err error) {
	record, err = c.records.Read()
	if wrong, ok := stderrors.AsType[*csv.ParseError](err); ok {
		return nil, c.above + wrong.StartLine, explain(err)
	}
	if err != nil {
		return nil, c.above + c.input.before + 1, err
	}
	line, _ = c.records.FieldPos(0)
	if slices.ContainsFunc(record, func(field string) bool { return !utf8.ValidString(field) }) {
		err = errNotUTF8
	}
	return record, c.above + line, err
}

// markdownRule matches the line below the header of a Markdown table.
var markdownRule = regexp.MustCompile(`^\|?( *:?---+:? *\|?)+$`)

// isEmpty reports whether a line has only delimiters, as spreadsheets write an empty row, blanks, a
// comment without delimiters, or the rule of a Markdown table.
func (c *csvReader) isEmpty(record []string) bool {
	if len(record) == 1 && c.table.width > 1 {
		return strings.TrimSpace(record[0]) == "" || isComment(record[0])
	}
	if c.dialect.delimiter == '|' && !c.table.key.stated && markdownRule.MatchString(strings.Join(record, "|")) {
		return true
	}
	return !slices.ContainsFunc(record, func(field string) bool { return field != "" }) ||
		c.dialect.padded && filled(record) == 0
}

// adoptHeader reports whether a record is the header of a further file that was joined to this one. Its
// order of columns, its forms and its blanks then apply to the following rows.
//
// If the present header states its forms, as that of an export does, the record must do so too: the export
// may have the key "key" with the value "value".
func (c *csvReader) adoptHeader(record []string, line int) bool {
	t := c.table.repeatedBy(record, c.opts)
	if first, commented := strings.CutPrefix(record[0], commentMark); t == nil && commented && !c.table.key.stated {
		t = c.table.repeatedBy(append([]string{first}, record[1:]...), c.opts)
	}
	if t == nil {
		return false
	}
	if c.table.key.stated && !t.key.stated || c.table.values[0].stated && !t.values[0].stated {
		if !c.doubted {
			c.notes = append(c.notes, fmt.Sprintf("line %d is read as a row, because it names no forms; "+
				"if it is the header of a joined file, delete its key and import that file alone", line))
		}
		c.doubted = true
		return false
	}
	if !c.repeated {
		c.notes = append(c.notes, fmt.Sprintf("line %d repeats the header, and such lines are no rows", line))
	}
	sep := c.dialect.delimiter
	_, d, _ := split(strings.Join(record, string(rune(sep))), sep) // only the blanks matter
	c.records.TrimLeadingSpace = c.records.TrimLeadingSpace || d.spaced
	c.table, c.dialect.padded, c.repeated = t, d.padded, true
	return true
}

var (
	errOpenQuote = errors.NewNoStackError(`a closing " is missing, or something follows it; ` +
		`a quote within quotes is written ""`)
	errNeedlessQuotes = errors.NewNoStackError(`the quotes around a cell may be data or not: ` +
		`if they are, write the cell """like this"""; otherwise put quotes around a name in the header`)
)

// explain replaces an error of package csv by one that says what to do.
func explain(err error) error {
	switch {
	case stderrors.Is(err, csv.ErrBareQuote):
		return errors.New(`a " stands in a field that does not begin with one; write it "with ""quotes"" around it"`)
	case stderrors.Is(err, csv.ErrQuote):
		return errOpenQuote
	}
	return err
}
