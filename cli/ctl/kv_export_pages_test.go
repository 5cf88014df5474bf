package ctl

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// numberedRows returns pages of numbered keys, and fails after some pages. The value of the row with the
// number binary is no text.
type numberedRows struct {
	records
	pages, next, binary int
}

func (*numberedRows) mayExpire(context.Context, keyrange.Range, time.Duration) (bool, error) {
	return false, nil
}

func (n *numberedRows) page(_ context.Context, _ *pages, rows int) (keys, values [][]byte, _ error) {
	if n.pages--; n.pages < 0 {
		return nil, nil, io.ErrUnexpectedEOF
	}
	for range rows {
		value := []byte("text")
		if n.next++; n.next == n.binary {
			value = []byte{0xff}
		}
		keys, values = append(keys, fmt.Appendf(nil, "%04d", n.next)), append(values, value)
	}
	return keys, values, nil
}

// An export reads one page ahead. Its error must still name the first row that the file lacks.
func TestAnExportNamesItsFirstFailure(t *testing.T) {
	exportOf := func(data *numberedRows) (lines int, err error) {
		e := export{
			kv:   &kv{options: &options{timeout: time.Minute}},
			file: rowfile.Layout{Format: rowfile.NDJSON, Encoding: form.Text},
		}
		var out bytes.Buffer
		err = e.copy(t.Context(), data, keyrange.Range{}, &out, newProgress(io.Discard, "", 0, true))
		return bytes.Count(out.Bytes(), []byte("\n")), err
	}
	lines, err := exportOf(&numberedRows{pages: 2})
	require.ErrorContains(t, err, `stopped after 192 rows, before key '0192\x00'`)
	require.Equal(t, 192, lines)

	_, err = exportOf(&numberedRows{pages: 2, binary: 100})
	require.ErrorContains(t, err, `stopped after 99 rows, at key '0100'`)
}
