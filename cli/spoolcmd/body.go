package spoolcmd

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/spool"
)

// The limits of requests. All rows of a request are in memory, and in one transaction.
const (
	largestBody     = 64 << 20
	mostConnections = 1024
	mostRows        = 500_000
	// largestRows limits the keys and values of a request. They can be much larger than its body, because a
	// value of several CSV columns repeats their names.
	largestRows = 128 << 20
	// rowCost is the memory that a row needs beside its key and value.
	rowCost = 128
	// bytesInProgress limits all requests together. The largest valid request fits.
	bytesInProgress = 192 << 20
	// freeBytes of each request do not count, so that large requests cannot shut out small ones.
	freeBytes = 64 << 10
)

// refusal is an error with its HTTP status.
type refusal struct {
	code int
	text string
}

func (r *refusal) Error() string { return r.text }

func tooLarge(what string) *refusal {
	return &refusal{
		http.StatusRequestEntityTooLarge,
		"the request has more than " + what + ", and nothing was written: divide its rows among several requests",
	}
}

// body reads a request within the limits. Its memory counts until release.
type body struct {
	request    *http.Request
	inProgress *atomic.Int64 // of all requests

	read, rows, rowBytes int64
	counted              int64 // this request's part of inProgress
	head                 []byte
	// err is the reason why reading has ended early. It takes precedence over the errors of a parser, which
	// would blame the line that was cut.
	err *refusal
}

func (b *body) release() { b.inProgress.Add(-b.counted) }

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	if err := b.check(); err != nil {
		return 0, err
	}
	n, err := b.request.Body.Read(p)
	b.read += int64(n)
	b.head = append(b.head, p[:min(n, 4-len(b.head))]...)
	if err != nil && err != io.EOF {
		b.err = &refusal{http.StatusBadRequest, fmt.Sprintf("the request is incomplete: %v; nothing was written", err)}
	}
	if refused := b.check(); refused != nil {
		return 0, refused
	}
	return n, err
}

// add counts a parsed row.
func (b *body) add(r spool.Row) error {
	b.rows++
	b.rowBytes += int64(len(r.Key) + len(r.Value))
	return b.check()
}

func (b *body) check() error {
	more := max(0, max(b.read, b.rowBytes)+b.rows*rowCost-freeBytes) - b.counted
	b.counted += more
	all := b.inProgress.Add(more)
	switch {
	case b.err != nil:
	case max(b.read, b.request.ContentLength) > largestBody:
		b.err = tooLarge(fmt.Sprintf("%d MiB", largestBody>>20))
	case b.rows > mostRows:
		b.err = tooLarge(fmt.Sprintf("%d rows", mostRows))
	case b.rowBytes > largestRows:
		b.err = tooLarge(fmt.Sprintf("%d MiB of keys and values", largestRows>>20))
	case more > 0 && all > bytesInProgress:
		b.err = &refusal{http.StatusServiceUnavailable, fmt.Sprintf("the requests in progress have reached the limit of "+
			"%d MiB, and nothing was written: send the rows again later", bytesInProgress>>20)}
	default:
		return nil
	}
	return b.err
}

// explain returns the true cause of a parser's error.
func (b *body) explain(err error) *refusal {
	encoding := b.request.Header.Get("Content-Encoding")
	switch {
	case b.err != nil:
		return b.err
	case bytes.HasPrefix(b.head, []byte("\x1f\x8b")):
		encoding = "gzip"
	case bytes.HasPrefix(b.head, []byte("\x28\xb5\x2f\xfd")):
		encoding = "zstd"
	case encoding == "" || strings.EqualFold(encoding, "identity"):
		// The reader names flags, which are parameters here.
		return &refusal{http.StatusBadRequest, asParameters.Replace(err.Error()) + "; nothing was written"}
	}
	return &refusal{
		http.StatusUnsupportedMediaType,
		fmt.Sprintf("the request is compressed with %.20s, and nothing was written: send it uncompressed", encoding),
	}
}

var asParameters = strings.NewReplacer("say --charset ", "say ?charset=", "such as --key-column ",
	"such as ?key-column=", "--key-column", "key-column", "--value-column", "value-column")

// readRows parses the body of POST /write.
func (b *body) readRows(opts rowfile.Options) (rows []spool.Row, _ *refusal) {
	for reader := rowfile.NewReader(b, opts); ; {
		read, err := reader.Next()
		row := spool.Row{Key: read.Key, Value: read.Value}
		switch {
		case err == nil:
			err = b.add(row)
		case err == io.EOF && len(rows) == 0:
			err = errors.New(`there are no rows; a line is {"key":"…","value":"…"}`)
		case err == io.EOF:
			return rows, nil
		}
		if err != nil {
			return nil, b.explain(err)
		}
		rows = append(rows, row)
	}
}

// readLosers parses the body of POST /replay.
func (b *body) readLosers(s *spool.Spool) (losers []spool.Loser, _ *refusal) {
	err := eachLoser(b, s.ParseLoser, func(l spool.Loser, _ int64) error {
		losers = append(losers, l)
		return b.add(l.Row)
	})
	if err != nil {
		return nil, b.explain(err)
	}
	return losers, nil
}

// eachLoser calls visit with each row of a file of losers, and with the offset behind its line.
func eachLoser(r io.Reader, parse func([]byte) (spool.Loser, error), visit func(l spool.Loser, end int64) error) error {
	lines, end := bufio.NewScanner(r), int64(0)
	lines.Buffer(nil, largestBody)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		n, line, err := bufio.ScanLines(data, atEOF)
		end += int64(n)
		return n, line, err
	})
	for n := 1; lines.Scan(); n++ {
		line := bytes.TrimPrefix(lines.Bytes(), []byte("\ufeff")) // an editor may have added this mark
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		l, err := parse(line)
		if err == nil {
			err = visit(l, end)
		}
		if err != nil {
			return errors.Annotatef(err, "line %d", n)
		}
	}
	return lines.Err()
}
