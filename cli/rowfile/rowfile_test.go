package rowfile

import (
	"bytes"
	stderrors "errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/internal/form"
)

const limit = 1 << 10

// TestRoundTrip reads back what was written, for any bytes, in every form that takes any bytes.
func TestRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		// Bytes with a special meaning in the formats are more likely than others.
		b := rapid.OneOf(rapid.Byte(), rapid.SampledFrom([]byte("\r\n\",\\' \x00\xff\xef\xbf\xbd:ud=-;")))
		key, value := rapid.SliceOfN(b, 1, 20), rapid.SliceOfN(b, 0, 20) // keys are never empty
		rows := rapid.SliceOf(rapid.Custom(func(t *rapid.T) Row {
			return Row{
				Key:   key.Draw(t, "key"),
				Value: value.Draw(t, "value"),
			}
		})).Draw(t, "rows")
		f := rapid.SampledFrom([]Format{CSV, NDJSON}).Draw(t, "format")
		encoding := rapid.SampledFrom([]form.Form{form.Escaped, form.Hex, form.Base64, form.Text}).Draw(t, "encoding")

		var file bytes.Buffer
		w, err := NewWriter(&file, Layout{Format: f, Encoding: encoding})
		require.NoError(t, err)
		var written []Row
		for _, row := range rows {
			if err = w.Write(row); err == nil {
				written = append(written, row)
			} else {
				require.Equal(t, form.Text, encoding, "only text refuses bytes")
			}
		}
		require.NoError(t, w.Flush())

		// The reader's default form would misread the file.
		r := NewReader(iotest.OneByteReader(&file), Options{Format: f, Plain: form.Hex, Limit: limit})
		for _, want := range written {
			got, err := r.Next()
			require.NoError(t, err)
			require.Equal(t, string(want.Key), string(got.Key))
			require.Equal(t, string(want.Value), string(got.Value))
		}
		for range 2 {
			_, err = r.Next()
			require.ErrorIs(t, err, io.EOF)
		}
	})
}

func TestFilesOfOthers(t *testing.T) {
	for _, tc := range []struct {
		format Format
		plain  form.Form
		text   string
		want   string
	}{
		{CSV, form.Text, "key,value\na\\x00,\"b,\"\"c\"\"\nd\"\n", `a\x00=b,"c"` + "\nd;"},
		{CSV, form.Text, "\ufeffvalue,key\r\nv,k\r\n\r\nw,l", "k=v;l=w;"},
		{CSV, form.Escaped, "key,value:hex\na\\x62,6100\n", "ab=a\x00;"},
		{CSV, form.Text, "Key, Value\r\nk,\"a\r\nb\"\r\n", "k=a\nb;"},
		{CSV, form.Text, "\xff\xfek\x00e\x00y\x00,\x00v\x00a\x00l\x00u\x00e\x00\n\x00\xe4\x00,\x001\x00", "ä=1;"},
		{CSV, form.Text, "key,value\ra,1\rb,\"2\r3\"\r", "a=1;b=2\n3;"},
		{CSV, form.Text, "key,value,,\na,1,,\n  \n,,,\nb,2,,\n", "a=1;b=2;"},
		{CSV, form.Text, "sep=;\r\nkey;value\r\na,b;c\r\n", "a,b=c;"},
		{CSV, form.Text, "key,value\n", ""},
		{CSV, form.Text, "\"key\";\"value\"\na;1,5\n", "a=1,5;"},
		{CSV, form.Text, "key\tvalue\na\t\nb\t 2\n", "a=;b= 2;"},
		{CSV, form.Text, "Stock of 5\" nails,\n# columns: name, id\n\nkey,value\na,1\n# end\n#b,2\n", "a=1;#b=2;"},
		{CSV, form.Text, "```csv\nkey,value\ntotal,1\n```\n", "total=1;"},
		{NDJSON, form.Text, "// rows\n" + `{"key":"a","value":"1"}`, "a=1;"},
		{CSV, form.Text, "key,value,comment\na,1,first\n", "a=1;"},
		{CSV, form.Text, ",key,value\n0,a,1,\n", "a=1;"},
		{CSV, form.Text, "name, id\nAnn, 1\nBob, \"2, 3\"\n", "1=Ann;2, 3=Bob;"},
		{CSV, form.Text, "id  | value\n1   | a b  \n", "1=a b;"},
		{CSV, form.Text, "key,value\n a, 1 \n", " a= 1 ;"},
		{CSV, form.Text, "key,\"full\nname\",age\na,Ann,7\n", `a={"full\nname":"Ann","age":"7"};`},
		{CSV, form.Text, "key,value\na,1\n\ufeffValue,Key\n2,b\n", "a=1;b=2;"},
		{CSV, form.Text, "key:escaped,value:escaped\nkey,value\nkey:base64,value:base64\nYg==,Mg==\n", "key=value;b=2;"},
		{NDJSON, form.Text, `{"key":"a","value":"1"}` + "\n\ufeff" + `{"key":"b","value":"2"}`, "a=1;b=2;"},
		{NDJSON, form.Text, "\ufeff{\"value\":\"v\\n\",\"key\":\"k\"}\r\n\n {\"key\":\"\\ud83d\\ude00\",\"value\":\"\\ufffd\ufffd\"}", "k=v\n;\U0001f600=\ufffd\ufffd;"},
		{NDJSON, form.Hex, `{"key":"61","value":""}` + "\n" + `{"key":"61","value":"","encoding":"text"}`, "a=;61=;"},
		{NDJSON, form.Text, "", ""},
	} {
		r := NewReader(strings.NewReader(tc.text), Options{Format: tc.format, Plain: tc.plain, Limit: limit})
		var got strings.Builder
		for {
			row, err := r.Next()
			if stderrors.Is(err, io.EOF) {
				break
			}
			require.NoError(t, err, tc.text)
			fmt.Fprintf(&got, "%s=%s;", row.Key, row.Value)
		}
		require.Equal(t, tc.want, got.String())
	}
}

func TestWhatIsWrongIsNamedWithItsPlace(t *testing.T) {
	long := strings.Repeat("x", 2*limit)
	for _, tc := range []struct {
		format Format
		text   string
		rows   int // rows before the wrong one
		want   string
	}{
		{CSV, "", 0, "header (line 1): the file is empty"},
		{CSV, "a,b\n", 0, `header (line 1): the columns are a, b; the header must be key,value`},
		{
			CSV, "key,value,ttl\n", 0,
			"--key-column and --value-column must say which columns are meant, such as --key-column key",
		},
		{CSV, "id,key,name\n", 0, "the header must be"},
		{CSV, "Title\na;b\n1;2\n", 0, "header (line 2): the columns are a, b;"},
		{CSV, "a,1\nkey,value\n", 0, `header (line 2): line 1 above it, "a,1", may be a title or a row`},
		{CSV, "Title\nkey,value\na,1\nb,K\xe4se\n", 1, "row 2 (line 4): it is not UTF-8: say --charset"},
		{CSV, "k\x00e\x00y\x00", 0, "say --charset"},
		{CSV, "key,value\na,5\" nail\n", 0, `row 1 (line 2): a " stands in a field`},
		{CSV, "id,amount\n1,5\nTotal,5\n", 1, `row 2 (line 3): its id is "Total", so it may be a sum`},
		{CSV, "key,value\na,1,2\n", 0, "it has 3 fields, and the header has 2"},
		{CSV, "key,value,expires:rfc3339\na,1,\nb,2,2030-01-01T00:00:00Z", 1, "would be permanent here"},
		{NDJSON, `{"key":"a","value":"","expires":"2030-01-01T00:00:00Z"}`, 0, "would be permanent here"},
		{CSV, " , \n", 0, "the file is empty"},
		{CSV, "id\n1\n", 0, "there is no column beside id that could be the value"},
		{CSV, "key,key\n", 0, `there are 2 columns "key"`},
		{CSV, "key:hax,value\n", 0, `column key is in form "hax": it must be escaped, hex, base64 or text`},
		{CSV, "key:hex,value\n61,\"a\nb\"\n\n6,x\n", 1, `row 2 (line 5): key: "6" is not hexadecimal`},
		{CSV, "Key:HEX,value\n", 0, `column Key is in form "HEX": it must be`},
		{CSV, "key,value:hex\nk,xy\n", 0, `row 1 (line 2): value: "xy" is not hexadecimal`},
		{CSV, "key,value,\na,b,\nc,d,e\n", 1, `row 2 (line 3): it has "e" in column 3, which has no name`},
		{CSV, "key,value\na,b\nc\n", 1, "row 2 (line 3): it has 1 fields, and the header has 2"},
		{CSV, "key,value\na,b\nc,\"d\ne\n", 1, `row 2 (line 3): a closing " is missing`},
		{CSV, "key,value\na,b\nc,\"" + long, 1, "row 2 (line 3): it is longer than 1024 bytes"},
		{CSV, long + long + long, 0, "header (line 1): it is longer than 1024 bytes"},
		{NDJSON, "{\"key\":\"a\",\"value\":\"\"}\n\n{", 1, `row 2 (line 3): it is not {"key":`},
		{NDJSON, "[\n{\"key\":\"a\",\"value\":\"\"}]", 0, "row 1 (line 1): it is a list, and not one object a line"},
		{NDJSON, `{"key":"a"}`, 0, `row 1 (line 1): "key" or "value" is missing`},
		{NDJSON, `{"key":"a","value":1}`, 0, `"value" is a JSON number, and must be a string`},
		{NDJSON, `{"key":"a","value":"","ttl":5}`, 0, `unknown field "ttl"`},
		{NDJSON, `{"_key":"a","value":""}`, 0, `unknown field "_key"`},
		{NDJSON, `{"key":"a","value":{"n":1}}`, 0, `"value" is a JSON object, and must be a string`},
		{NDJSON, `{"key":"a","value":"1","Value":"2"}`, 0, `it has the field "Value" twice`},
		{NDJSON, `"a"`, 0, `it is not {"key":`},
		{NDJSON, `{"key":"a","value":""} {}`, 0, "one line is one object"},
		{NDJSON, `{"key":"a","value":"","encoding":"hax"}`, 0, `encoding is "hax": it must be`},
		{NDJSON, `{"key":"xy","value":"","encoding":"hex"}`, 0, `key: "xy" is not hexadecimal`},
		{NDJSON, `{"key":"6b","value":"xy","encoding":"hex"}`, 0, `value: "xy" is not hexadecimal`},
		{NDJSON, "{\"key\":\"\xff\",\"value\":\"\"}", 0, "it is not UTF-8"},
		{NDJSON, `{"key":"\ud83d","value":""}`, 0, "half of a \\u pair"},
		{NDJSON, `{"key":"\ud83d","value":"\\ufffd"}`, 0, "half of a \\u pair"},
		{NDJSON, `{"key":"` + long, 0, "row 1 (line 1): it is longer than 1024 bytes"},
	} {
		r := NewReader(strings.NewReader(tc.text), Options{Format: tc.format, Plain: form.Text, Limit: limit})
		for range tc.rows {
			_, err := r.Next()
			require.NoError(t, err, tc.text)
		}
		_, err := r.Next()
		require.ErrorContains(t, err, tc.want, tc.text)
		var bad *RowError
		require.ErrorAs(t, err, &bad)
		_, again := r.Next()
		require.Equal(t, err, again, "there are no rows after an error")
	}
}

// Any table can be imported if its columns are named.
func TestTables(t *testing.T) {
	const users = "id,name,e-mail:hex\n7,\"Ann <\"\"A\"\">\",61\n"
	for _, tc := range []struct {
		text   string
		key    string
		values []string
		want   string // a row, or an error
	}{
		{users, "id", nil, `7={"name":"Ann <\"A\">","e-mail":"a"}`},
		{users, "id", []string{"e-mail", "id"}, `7={"e-mail":"a","id":"7"}`},
		{users, "id", []string{"name"}, `7=Ann <"A">`},
		{"a,b:hex\nx,ff\n", "b", nil, "\xff=x"},
		{users, "ID", []string{"Name"}, `7=Ann <"A">`},
		{"id,ID,a\n1,2,3\n", "ID", []string{"a"}, "2=3"},
		{"id\n a \n", "id", []string{"id"}, " a = a "},
		{users, "key", nil, `header (line 1): there is no column "key"; there are id, name, e-mail`},
		{users, "id", []string{"mail"}, `there is no column "mail"`},
		{"id,id\n", "id", nil, `there are 2 columns "id"`},
		{"id\n", "id", nil, "there is no column beside id"},
		{"id,a,b:hex\n1,x,ff\n", "id", nil, `row 1 (line 2): b: "\xff" is not UTF-8`},
	} {
		r := NewReader(strings.NewReader(tc.text), Options{
			Format: CSV, Plain: form.Text, Limit: limit, KeyColumn: tc.key,
			ValueColumns: tc.values,
		})
		row, err := r.Next()
		if err != nil {
			require.ErrorContains(t, err, tc.want)
			continue
		}
		require.Equal(t, tc.want, string(row.Key)+"="+string(row.Value))
	}
}

// A spreadsheet runs no cell of an export in the escaped form, and numbers stay numbers.
func TestFormulasAreInert(t *testing.T) {
	for value, want := range map[string]string{
		"=1+1": `\x3d1+1`, "+A1": `\x2bA1`, "-2+3": `\x2d2+3`, "@SUM(1)": `\x40SUM(1)`, "\t=1": `\t=1`, "＝1": `\xef\xbc\x9d1`,
		"x;=1": `x;\x3d1`,
		"-5":   "-5", "+1.5": "+1.5", "-.5e-3": "-.5e-3", "a=b": "a=b", "": "",
	} {
		var file bytes.Buffer
		w, err := NewWriter(&file, Layout{Format: CSV, Encoding: form.Escaped})
		require.NoError(t, err)
		require.NoError(t, w.Write(Row{Key: []byte("k"), Value: []byte(value)}))
		require.NoError(t, w.Flush())
		require.Equal(t, "key:escaped,value:escaped\nk,"+want+"\n", file.String())
		row, err := NewReader(&file, Options{Format: CSV, Plain: form.Text, Limit: limit}).Next()
		require.NoError(t, err)
		require.Equal(t, value, string(row.Value))
	}
}

func TestTextThatAFileWouldChangeIsRefused(t *testing.T) {
	for f, values := range map[Format][]string{CSV: {"\xff", "a\r\nb"}, NDJSON: {"\xff"}} {
		for _, v := range values {
			w, err := NewWriter(io.Discard, Layout{Format: f, Encoding: form.Text})
			require.NoError(t, err)
			require.ErrorContains(t, w.Write(Row{Key: []byte("k"), Value: []byte(v)}), "choose escaped, hex or base64")
			require.Error(t, w.Write(Row{Key: []byte(v), Value: []byte("v")}))
		}
	}
}

func TestABrokenFileIsNotAnEnd(t *testing.T) {
	for _, f := range []Format{CSV, NDJSON} {
		r := NewReader(iotest.ErrReader(stderrors.New("disk on fire")), Options{Format: f, Plain: form.Text, Limit: limit})
		_, err := r.Next()
		require.ErrorContains(t, err, "disk on fire")
	}
}

func TestFormatOf(t *testing.T) {
	for name, want := range map[string]Format{
		"a.csv": CSV, "/x/B.CSV": CSV, "a.tsv": CSV, "a.ndjson": NDJSON, "a.jsonl": NDJSON,
		"a.txt": "", "-": "",
	} {
		got, ok := FormatOf(name)
		require.Equal(t, want, got, name)
		require.Equal(t, want != "", ok)
	}
	var f Format
	require.NoError(t, f.Set("ndjson"))
	require.Equal(t, "ndjson", f.String())
	require.ErrorContains(t, f.Set("xml"), "csv or ndjson")
}

// A table with a column id needs no flags: its ids are the keys.
func TestIDsAreKeys(t *testing.T) {
	r := NewReader(strings.NewReader("name,ID,email\nAnn,7,a@example.org\n"),
		Options{Format: CSV, Plain: form.Text, Limit: limit})
	row, err := r.Next()
	require.NoError(t, err)
	require.Equal(t, "7", string(row.Key))
	require.JSONEq(t, `{"name":"Ann","email":"a@example.org"}`, string(row.Value))
	require.Contains(t, r.Notes()[0], "the keys are those of column id")
}

func TestErrorsQuoteOnlyTheBeginningOfACell(t *testing.T) {
	for format, files := range map[Format][]string{
		CSV: {
			"key,value:hex\na,CELL", "key,value:hex\na,CELL0", "key,value:base64\na,CELL", "key,value:escaped\na,\\qCELL",
			"key,value,\na,b,CELL", "key,value:CELL\n", "CELL,CELL\n", "id,a,CELL:escaped\n1,2,CELL\\xff",
			strings.Repeat("a,", 400) + "a\n",
		},
		NDJSON: {`{"key":"a","value":"b","encoding":"CELL"}`, `{"CELL":"a"}`},
	} {
		for _, file := range files {
			text := strings.ReplaceAll(file, "CELL", strings.Repeat("ä", 2250))
			_, err := NewReader(strings.NewReader(text), Options{Format: format, Plain: form.Text, Limit: 1 << 20}).Next()
			require.ErrorContains(t, err, "…", file)
			require.Less(t, len(err.Error()), 800, file)
		}
	}
}

func TestCharsets(t *testing.T) {
	opts := Options{Format: CSV, Plain: form.Text, Limit: limit}
	require.Error(t, opts.Charset.Set("klingon"))
	require.NoError(t, opts.Charset.Set("latin1"))
	row, err := NewReader(strings.NewReader("key,value\nK\xe4se,5 \x80\n"), opts).Next()
	require.NoError(t, err)
	require.Equal(t, "Käse=5 €", string(row.Key)+"="+string(row.Value))
}

// Deadlines are read back, and so is a row that looks like a header.
func TestSpecialRowsAreReadBack(t *testing.T) {
	rows := []Row{
		{Key: []byte("session"), Value: []byte("1"), Expires: time.UnixMilli(2e12 + 5).UTC()},
		{Key: []byte("key:hex"), Value: []byte("value:hex")},
		{Key: []byte("key"), Value: []byte("value")},
	}
	for _, l := range []Layout{{Format: CSV}, {Format: CSV, Delimiter: '\t'}, {Format: NDJSON}} {
		var file bytes.Buffer
		l.Encoding, l.Expiring = form.Escaped, true
		w, err := NewWriter(&file, l)
		require.NoError(t, err)
		for _, row := range rows {
			require.NoError(t, w.Write(row))
		}
		require.NoError(t, w.Flush())
		r := NewReader(&file, Options{Format: l.Format, Limit: limit, Expiring: true})
		for _, want := range rows {
			got, err := r.Next()
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	}
}

func TestARecordHasALimitedNumberOfFields(t *testing.T) {
	commas := strings.Repeat(",", mostFields)
	r := NewReader(strings.NewReader("key,value\na,\""+commas+"\"\n"+commas), Options{Format: CSV, Limit: 1 << 20})
	_, err := r.Next()
	require.NoError(t, err)
	_, err = r.Next()
	require.ErrorContains(t, err, "row 2 (line 3): it has more than 65536 fields")
}
