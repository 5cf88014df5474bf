package spoolcmd

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/spool"
)

const oneRow = `{"key":"a","value":"b"}` + "\n"

// readWrite parses a request to /write, after prepare has changed its body's state.
func readWrite(t *testing.T, query string, from io.Reader, prepare func(*body)) *refusal {
	t.Helper()
	b := &body{request: httptest.NewRequest(http.MethodPost, "/write?"+query, from), inProgress: new(atomic.Int64)}
	if prepare != nil {
		prepare(b)
	}
	others := b.inProgress.Load()
	_, opts, err := parameters(b.request)
	require.NoError(t, err)
	_, refused := b.readRows(opts)
	b.release()
	require.Equal(t, others, b.inProgress.Load())
	return refused
}

func TestRefusalsNameTheCause(t *testing.T) {
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	_, err := z.Write([]byte(oneRow))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	cut := io.MultiReader(strings.NewReader(oneRow+`{"key":"a`), iotest.ErrReader(io.ErrUnexpectedEOF))
	busy := func(b *body) { b.inProgress.Store(bytesInProgress) }
	for want, test := range map[string]struct {
		code    int
		query   string
		body    io.Reader
		prepare func(*body)
	}{
		"compressed with gzip": {code: 415, body: &zipped},
		"compressed with br": {code: 415, body: strings.NewReader("\x8b\x02"), prepare: func(b *body) {
			b.request.Header.Set("Content-Encoding", "br")
		}},
		`"value" is a JSON number, and must be a string`: {code: 400, body: strings.NewReader(`{"key":"a","value":21.5}`)},
		"the request is incomplete":                      {code: 400, body: cut},
		"more than 65536 fields":                         {code: 400, query: "format=csv", body: strings.NewReader("key,value\n" + strings.Repeat(",", 1<<17))},
		"more than 64 MiB": { // in the middle of a line
			code: 413, body: iotest.OneByteReader(strings.NewReader(oneRow)),
			prepare: func(b *body) { b.read = largestBody - 9 },
		},
		"more than 64 MiB, and": { // before it is read
			code: 413, body: iotest.ErrReader(io.ErrClosedPipe),
			prepare: func(b *body) { b.request.ContentLength = largestBody + 1 },
		},
		"more than 500000 rows": {code: 413, body: strings.NewReader(oneRow), prepare: func(b *body) { b.rows = mostRows }},
		"128 MiB of keys":       {code: 413, body: strings.NewReader(oneRow), prepare: func(b *body) { b.rowBytes = largestRows }},
		"limit of 192 MiB":      {code: 503, body: strings.NewReader(strings.Repeat(oneRow, 1000)), prepare: busy},
	} {
		refused := readWrite(t, test.query, test.body, test.prepare)
		require.NotNil(t, refused, want)
		require.Contains(t, refused.text, want)
		require.Equal(t, test.code, refused.code, want)
	}
	require.Nil(t, readWrite(t, "", strings.NewReader(oneRow), busy), "a small request passes beside large ones")
	require.Nil(t, readWrite(t, "", strings.NewReader(oneRow), func(b *body) {
		b.rows, b.rowBytes = mostRows-1, largestRows-2
	}), "the largest request passes")
}

func TestWaitFailsAfterLosses(t *testing.T) {
	lost := spool.Status{Kept: 5, HandedOver: 3, Lost: map[string]uint64{"expired": 2}}
	require.NoError(t, checkLosses(lost, 2), "the file was moved away")
	require.ErrorContains(t, checkLosses(lost, 1), "has lost 1 row meanwhile")
	lost.LosersFile = "/data/losers.ndjson"
	require.ErrorContains(t, checkLosses(lost, 2), "are in /data/losers.ndjson")
	damaged := spool.Status{Kept: 2, Lost: map[string]uint64{"unreadable": 2}}
	require.ErrorContains(t, checkLosses(damaged, 2), "damaged 2 rows")
}
