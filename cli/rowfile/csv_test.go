package rowfile

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
)

// readTable returns the rows of a CSV up to its end or first error, and the notes.
func readTable(text, keyColumn string) (rows, notes string, err error) {
	r := NewReader(strings.NewReader(text), Options{Format: CSV, Plain: form.Text, Limit: limit, KeyColumn: keyColumn})
	for {
		row, err := r.Next()
		if err == io.EOF {
			return rows, strings.Join(r.Notes(), "\n"), nil
		} else if err != nil {
			return rows, "", err
		}
		rows += string(row.Key) + "=" + string(row.Value) + ";"
	}
}

func TestLinesThatAreNoRows(t *testing.T) {
	many := strings.Repeat("k,"+strings.Repeat("v", 40)+"\n", 2*mostTitles) // more than the search for a header reads
	for _, tc := range []struct{ text, keyColumn, want string }{
		{"# of items,id\n3,A\n4,B\n", "id", "A=3;B=4;"},
		{"# of items,id,x\r3,A,y\r", "", `A={"# of items":"3","x":"y"};`},
		{"# sku,price\nA,1\nB,2\n", "sku", "A=1;B=2;"},
		{"# sku,price\nA,1\nB,2\n", "# sku", "A=1;B=2;"},
		{"# by ann\r\n# key,value\r\na,1\r\n# key,value\r\nb,2", "", "a=1;b=2;"},
		{"# key,value\n" + many, "", strings.NewReplacer(",", "=", "\n", ";").Replace(many)},
		{"# by ann, today\nkey,value\na,1\n# by bob, today\n# at 5, or so\nkey,value\nb,2\n", "", "a=1;b=2;"},
		{"key,value\na,1\n# one, two, three\nb,2\n", "", "a=1;b=2;"},
		{"key,value\na,1\nkey, value\nb, 2\n", "", "a=1;b=2;"},
		{"| key | value |\n|:----|------:|\n| a   | 1     |\n", "", "a=1;"},
		{"# key,value\na,1\nid,2\n", "", "a=1;id=2;"},
		{"# columns: name, id\nname,id\nAnn,1\n", "", "1=Ann;"},
		{"# key,value\nkey,value\na,1\n", "", "a=1;"},
		{"key,value\na,\ntotal,1\nb,\n", "", "a=;total=1;b=;"},
		{"key:text,value:text\n# a,1\nb,\nkey:text,value:text\nTotal,1\n", "", "# a=1;b=;Total=1;"},
	} {
		t.Run("", func(t *testing.T) {
			rows, _, err := readTable(tc.text, tc.keyColumn)
			require.NoError(t, err, tc.text)
			require.Equal(t, tc.want, rows, tc.text)
		})
	}
}

// The doubtful line is not returned, and it is a row once the header is changed as the error says.
func TestADoubtfulLineStopsTheImport(t *testing.T) {
	for _, tc := range []struct{ text, column, before, line, doubtful string }{
		{"key,value\na,1\n# by bob, today\nb,2\n", "key", "a=1;", "row 2 (line 3)", "# by bob="},
		{"key,value\na,1\n# by bob, today\n", "key", "a=1;", "row 2 (line 3)", "# by bob="},
		{"January,\nkey,value\na,1\nFebruary,\n\nkey,value\nb,2\n", "key", "a=1;", "row 2 (line 4)", "February="},
		{"id,a,b\n1,2,3\nExported,,\n", "id", `1={"a":"2","b":"3"};`, "row 2 (line 3)", "Exported="},
		{"key,value\na,1\nb,2\nTotal,3\n", "key", "a=1;b=2;", "row 3 (line 4)", "Total=3"},
		{"id,name\n1,Ann\nid,email\n2,b@x\n", "id", "1=Ann;", "row 2 (line 3)", "id=email"},
	} {
		t.Run("", func(t *testing.T) {
			rows, _, err := readTable(tc.text, "")
			require.ErrorContains(t, err, tc.line, tc.text)
			require.ErrorContains(t, err, "write "+tc.column+":text for "+tc.column+" in each header")
			require.Equal(t, tc.before, rows)
			header := tc.column + strings.SplitN(strings.SplitN(tc.text, tc.column, 2)[1], "\n", 2)[0]
			rows, _, err = readTable(strings.ReplaceAll(tc.text, header, tc.column+":text"+header[len(tc.column):]), "")
			require.NoError(t, err)
			require.Contains(t, rows, tc.doubtful)
		})
	}
}

func TestADoubtfulHeaderIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		"# sku,price\nA,1\nB,2\n":                   `header (line 2): the header may be "A,1", or "# sku,price" above it`,
		"# key,value\nid,1\nb,2\n":                  `header (line 2): the header may be "id,1", or "# key,value" above it`,
		",setting,type\n0,a,\n1,b,key\n2,c,text\n":  "header (line 3): line 1 above it",
		"1,Ann,,\n2,id,x,\n3,Bob,y,\n":              "header (line 2): line 1 above it",
		"# key,value\na,1\n\nb\n":                   "row 2 (line 4): it has 1 fields",
		"key:text,value\n# a, b\nkey:text,value\n ": "row 1 (line 2): it may be a comment on the next header",
	} {
		t.Run("", func(t *testing.T) {
			_, _, err := readTable(text, "")
			require.ErrorContains(t, err, want)
		})
	}
}

func TestQuotesBetweenTabs(t *testing.T) {
	const header = "key\tvalue\n"
	for text, want := range map[string]string{
		header + "a\t5\" disk\nb\t{\"a\":1}\n":                   `a=5" disk;b={"a":1};`,
		header + "a\t\"5\"\" disk\"\r\nb\t\"x, y\"\nc\t\"1\n2\"": "a=5\" disk;b=x, y;c=1\n2;",
		header + "a\t\"\"\"hello\"\"\"\n":                        `a="hello";`,
		"\"key\"\tvalue\na\t\"hello\"\n":                         "a=hello;",
		header + "a\t5\"\n" + strings.Repeat("b\t1\n", limit):    `a=5";` + strings.Repeat("b=1;", limit),
	} {
		rows, _, err := readTable(text, "")
		require.NoError(t, err)
		require.Equal(t, want, rows)
	}
	for cell, want := range map[string]error{
		`"hello"`: errNeedlessQuotes, `"A" side`: errOpenQuote, "\"open\nc\t5\"": errNeedlessQuotes,
	} {
		for _, rest := range []string{"", "\nc\t3\n"} {
			rows, _, err := readTable(header+"a\t1\nb\t"+cell+rest, "")
			require.ErrorIs(t, err, want, cell)
			require.ErrorContains(t, err, "row 2 (line 3)")
			require.Equal(t, "a=1;", rows)
		}
	}
	_, _, err := readTable(header+"a\t\"open", "")
	require.ErrorIs(t, err, errOpenQuote)
	_, _, err = readTable("id:text\tname\n1\t\"big\n2\tmid\n3\t12\"\n", "")
	require.ErrorIs(t, err, errNeedlessQuotes, "the key's form says nothing about quotes")
}

// An export may have the key "key" with the value "value", so that line stays a row.
func TestAPlainHeaderBelowAnExportIsNoted(t *testing.T) {
	rows, notes, err := readTable("key:escaped,value:escaped\na,1\nkey,value\n", "")
	require.NoError(t, err)
	require.Equal(t, "a=1;key=value;", rows)
	require.Contains(t, notes, "line 3 is read as a row")
}
