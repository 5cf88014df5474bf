package spoolcmd

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/spool"
)

func TestRowsThatFitAloneAreWritten(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if bytes.Count(body, []byte("\n")) > 2 {
			http.Error(w, (&request.LimitError{What: "entry size"}).Error(), http.StatusBadRequest)
			return
		}
		io.WriteString(w, "{}")
	}))
	defer server.Close()
	rows := make(chan read, 8)
	for i := range byte(7) {
		rows <- read{Row: rowfile.Row{Key: []byte{i}, Value: []byte("value")}}
	}
	rows <- read{err: io.EOF}
	w := writer{remote: remote{addr: server.URL, output: "json", http: server.Client()}}
	total, err := w.send(t.Context(), new(cobra.Command), rows)
	require.NoError(t, err)
	require.Equal(t, sent{Committed: 7}, total)
}

func TestAnEditedFileOfLosersMayHaveAByteOrderMark(t *testing.T) {
	const text = "\ufeff{}\r\n"
	parse := func(line []byte) (spool.Loser, error) {
		require.Equal(t, "{}", string(line))
		return spool.Loser{}, nil
	}
	var read int64
	require.NoError(t, eachLoser(bytes.NewBufferString(text), parse, func(_ spool.Loser, end int64) error {
		read = end
		return nil
	}))
	require.EqualValues(t, len(text), read)
}
