package rowfile

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
)

// Rows of any file that can be read are the same when this program has written them to a file of its own.
func FuzzRows(f *testing.F) {
	for _, text := range []string{
		"key,value,encoding\na,b,escaped\n", "id;name\n1;x\n", "# key,value\na,\n# b,1\nkey, value\n",
		"\xef\xbb\xbfkey,value\na,b", "key\tvalue\n\"a\"\"\",b\n",
		`{"key":"a","value":"\u0000","encoding":"escaped"}`, `{"key":"6162","value":"","encoding":"hex"}`,
	} {
		f.Add(text, true)
		f.Add(text, false)
	}
	f.Fuzz(func(t *testing.T, text string, table bool) {
		opts := Options{Format: NDJSON, Plain: form.Escaped, Limit: 1 << 16}
		if table {
			opts.Format = CSV
		}
		rows := readRows(NewReader(bytes.NewReader([]byte(text)), opts))
		for _, format := range []Format{CSV, NDJSON} {
			var file bytes.Buffer
			w, err := NewWriter(&file, Layout{Format: format, Encoding: form.Escaped})
			require.NoError(t, err)
			for _, row := range rows {
				require.NoError(t, w.Write(row))
			}
			require.NoError(t, w.Flush())
			again := readRows(NewReader(&file, Options{Format: format, Plain: form.Text, Limit: 1 << 20}))
			require.Equal(t, rows, again)
		}
	})
}

// readRows returns the rows before the first error, without those that an import refuses: their key is empty.
func readRows(r Reader) (rows []Row) {
	for {
		row, err := r.Next()
		if err != nil {
			return rows
		}
		if len(row.Key) == 0 {
			continue
		}
		rows = append(rows, Row{Key: append([]byte{}, row.Key...), Value: append([]byte{}, row.Value...)})
	}
}
