package ctl

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// The layout of tables: numbers are aligned to the right, and empty columns are left out, so that a table
// with short keys fits into a terminal of 100 columns. Pipes and JSON get all keys whole, so that the next
// command accepts them.

// longestValue is the maximum length of a value in a table with other columns.
const longestValue = 22

// longestPlaces is the width of the column with a region's stores. During a replacement, with a note for each
// peer, they fill several lines.
const longestPlaces = 28

// renderTable returns the table that fill makes. A width of 0 means any. If the table is wider, its longest
// words lose their middles: keys that are tuples or paths begin alike, and differ at their ends. Rows that
// are still too wide are cut.
func renderTable(width int, fill func(t table.Writer)) string {
	for _, most := range []int{math.MaxInt, 80, 64, 52, 42, 34, 28} {
		if whole := newTable(most, fill).Render(); width == 0 || text.LongestLineLen(whole) <= width {
			return whole
		}
	}
	t := newTable(22, fill)
	t.Style().Box.UnfinishedRow = "…"
	t.Style().Size.WidthMax = width
	return t.Render()
}

func newTable(longestWord int, fill func(t table.Writer)) table.Writer {
	t := shortening{table.NewWriter(), longestWord}
	t.SetStyle(table.StyleLight)
	fill(t)
	return t
}

// shortening is a table whose words have at most a number of letters.
type shortening struct {
	table.Writer
	most int
}

var wordInCell = regexp.MustCompile(`\S+`)

// AppendRow implements table.Writer.
func (t shortening) AppendRow(row table.Row, configs ...table.RowConfig) {
	row = slices.Clone(row)
	for i, cell := range row {
		if s, ok := cell.(string); ok && len(s) > t.most {
			row[i] = wordInCell.ReplaceAllStringFunc(s, t.shorten)
		}
	}
	t.Writer.AppendRow(row, configs...)
}

func (t shortening) shorten(word string) string {
	letters, head := []rune(word), t.most/4
	if len(letters) <= t.most {
		return word
	}
	return string(letters[:head]) + "…" + string(letters[len(letters)-(t.most-head-1):])
}

// head sets the column names; a > after a name aligns the column to the right.
func head(t table.Writer, names ...string) {
	var row table.Row
	var configs []table.ColumnConfig
	for i, name := range names {
		name, right := strings.CutSuffix(name, ">")
		row = append(row, name)
		if right {
			configs = append(configs, table.ColumnConfig{Number: i + 1, Align: text.AlignRight, AlignHeader: text.AlignRight})
		}
	}
	t.AppendHeader(row)
	t.SetColumnConfigs(configs)
	t.SuppressEmptyColumns()
}

// longestFact is the maximum length of a line in a facts table.
const longestFact = 76

// facts prints a table about one thing, with a line for each pair of name and value. It leaves out empty
// values.
func facts(t table.Writer, pairs ...any) {
	for i := 0; i+1 < len(pairs); i += 2 {
		value := fmt.Sprint(pairs[i+1])
		if value == "" {
			continue
		}
		var lines []string
		for line := range strings.SplitSeq(value, "\n") {
			lines = append(lines, broken(line)...)
		}
		t.AppendRow(table.Row{pairs[i], strings.Join(lines, "\n")})
	}
}

// broken divides a line at longestFact characters: between words, or within a word that is too long.
func broken(line string) (lines []string) {
	if len([]rune(line)) <= longestFact {
		return []string{line}
	}
	for part := range strings.SplitSeq(wrap(line, longestFact), "\n") {
		for letters := range slices.Chunk([]rune(part), longestFact) {
			lines = append(lines, string(letters))
		}
	}
	return lines
}

// rows joins words with commas, in several lines if necessary; no word is broken.
func rows(words []string, most int) string {
	var out strings.Builder
	length := 0
	for i, word := range words {
		letters := len([]rune(word))
		switch {
		case i == 0:
		case length+len(", ")+letters+len(",") > most: // includes the comma that may follow
			out.WriteString(",\n")
			length = 0
		default:
			out.WriteString(", ")
			length += len(", ")
		}
		out.WriteString(word)
		length += letters
	}
	return out.String()
}

// cut shortens a text that is too long for a column.
func cut(s string, most int) string {
	if letters := []rune(s); len(letters) > most {
		return string(letters[:most-1]) + "…"
	}
	return s
}

// mebibytes formats a size that is given in MiB.
func mebibytes(n uint64) string { return bytesSize(float64(n) * (1 << 20)) }

// bytesSize formats a size with at least two digits, and a blank before its unit.
func bytesSize(n float64) string {
	names := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for len(names) > 1 && n >= 1000 {
		n, names = n/1024, names[1:]
	}
	if n < 10 {
		return strings.TrimSuffix(fmt.Sprintf("%.1f", n), ".0") + " " + names[0]
	}
	return fmt.Sprintf("%.0f %s", n, names[0])
}

// sizeOf reformats a size that the scheduler sends as text, such as 1.5GiB.
func sizeOf(words string) string {
	if n, err := units.RAMInBytes(words); err == nil {
		return bytesSize(float64(n))
	}
	return words
}

// brief formats a duration in its two largest units.
func brief(d time.Duration) string {
	if d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	spans := []struct {
		name string
		size time.Duration
	}{{"d", 24 * time.Hour}, {"h", time.Hour}, {"m", time.Minute}, {"s", time.Second}}
	for i, u := range spans {
		if d < u.size {
			continue
		}
		text := fmt.Sprintf("%d%s", d/u.size, u.name)
		if i+1 < len(spans) {
			if rest := d % u.size / spans[i+1].size; rest > 0 {
				text += fmt.Sprintf("%d%s", rest, spans[i+1].name)
			}
		}
		return text
	}
	panic("a second is a second")
}

// ago returns how long before now a time of the API is.
func ago(at string, now time.Time) string {
	if at == "" {
		return "never"
	}
	t, err := time.Parse(time.RFC3339Nano, at)
	if err != nil {
		return at
	}
	return brief(max(0, now.Sub(t))) + " ago"
}

// list joins numbers or words with commas.
func list[T any](all []T) string {
	var words []string
	for _, one := range all {
		words = append(words, fmt.Sprint(one))
	}
	return strings.Join(words, ", ")
}
