package rowfile

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
)

// benchRows have the keys of many applications, whose colon makes them resemble the title of a column.
func benchRows() []Row {
	rows := make([]Row, 10_000)
	for i := range rows {
		rows[i] = Row{Key: fmt.Appendf(nil, "user:%013d", i), Value: bytes.Repeat([]byte("some text "), 10)}
	}
	return rows
}

func writeAll(to io.Writer, format Format, rows []Row) error {
	w, err := NewWriter(to, Layout{Format: format, Encoding: form.Escaped})
	for i := 0; i < len(rows) && err == nil; i++ {
		err = w.Write(rows[i])
	}
	if err != nil {
		return err
	}
	return w.Flush()
}

func BenchmarkFile(b *testing.B) {
	rows := benchRows()
	for _, format := range []Format{CSV, NDJSON} {
		var file bytes.Buffer
		require.NoError(b, writeAll(&file, format, rows))
		b.Run("write/"+string(format), func(b *testing.B) {
			b.SetBytes(int64(file.Len()))
			for b.Loop() {
				require.NoError(b, writeAll(io.Discard, format, rows))
			}
		})
		b.Run("read/"+string(format), func(b *testing.B) {
			b.SetBytes(int64(file.Len()))
			for b.Loop() {
				var err error
				for r := NewReader(bytes.NewReader(file.Bytes()), Options{Format: format, Limit: 1 << 20}); err == nil; {
					_, err = r.Next()
				}
				require.ErrorIs(b, err, io.EOF)
			}
		})
	}
}
