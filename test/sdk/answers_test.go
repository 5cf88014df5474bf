//go:build clients

package sdk

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// answerOfBegin is a gateway's answer to the get of k that begins a transaction, and fits a commit of k too.
const answerOfBegin = `{"results":[{"key":"aw==","value":"dg==","version":"1"}],"timestamp":"2"}`

// serveBytes returns the URL of a server that answers with the bytes that a function returns.
func serveBytes(t *testing.T, answer func(*http.Request) string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		conn, _, err := http.NewResponseController(w).Hijack()
		if assert.NoError(t, err) {
			defer conn.Close()
			_, _ = io.WriteString(conn, answer(r))
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

const fields = "Connection: close\r\nShoal-Transaction: txn-2\r\n"

var (
	withLength = fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(answerOfBegin), answerOfBegin)
	success    = "HTTP/1.1 200 OK\r\n" + fields + withLength
)

// TestTheAnswersThatHTTPAllows has the forms of RFC 9110 and 9112 that a gateway never uses, and a proxy may.
func TestTheAnswersThatHTTPAllows(t *testing.T) {
	t.Parallel()
	chunks := fmt.Sprintf("1;a=b\r\n{\r\n%X\r\n%s\r\n0\r\nExpires: 0\r\n\r\n", len(answerOfBegin)-1, answerOfBegin[1:])
	answers := map[string]string{
		"100 Continue":      "HTTP/1.1 100 Continue\r\n\r\n" + success,
		"interim answers":   "HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 103 Early Hints\r\nShoal-Keyspace-Id: 7\r\n\r\n" + success,
		"no reason":         "HTTP/1.1 200 \r\n" + fields + withLength,
		"blanks and cases":  "HTTP/1.1 200 OK\r\nCONNECTION:close \r\nshoal-transaction: \ttxn-2 \t\r\nEmpty:\r\n" + withLength,
		"other bytes":       "HTTP/1.1 200 \xe4\r\nServer: \xe4\r\n" + fields + withLength,
		"chunks":            "HTTP/1.1 200 OK\r\n" + fields + "Transfer-Encoding: chunked\r\n\r\n" + chunks,
		"no length":         "HTTP/1.1 200 OK\r\n" + fields + "\r\n" + answerOfBegin,
		"HTTP/1.0":          "HTTP/1.0 200 OK\r\nShoal-Transaction: txn-2\r\n\r\n" + answerOfBegin,
		"a changed content": "HTTP/1.1 203 Non-Authoritative Information\r\n" + fields + withLength,
	}
	for _, language := range overHTTP {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			var current atomic.Value
			url := serveBytes(t, func(r *http.Request) string {
				assert.Equal(t, "identity", r.Header.Get("Accept-Encoding"), "without it, a proxy may compress")
				assert.Empty(t, r.Header.Get("Shoal-Keyspace-Id"))
				var commit struct{ Transaction string }
				if json.NewDecoder(r.Body).Decode(&commit) == nil && commit.Transaction != "" {
					assert.Equal(t, "txn-2", commit.Transaction)
				}
				return current.Load().(string)
			})
			run := target{urls: []string{url}, timeout: 12 * time.Second}.driver(t, language)
			for name, answer := range answers {
				current.Store(answer)
				assert.Equal(t, []string{"v"}, run(update(get("k"), put("k", "w")), nil), name)
			}
		})
	}
}

func TestRetryAfterDelaysOnlyItsOwnAddress(t *testing.T) {
	t.Parallel()
	refusal := func(after string) string {
		return "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: " + after + "\r\n\r\n"
	}
	for _, language := range overHTTP {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			closed := serveBytes(t, func(*http.Request) string { return refusal("3600") })
			var requests atomic.Int32
			var notBefore atomic.Int64
			url := serveBytes(t, func(*http.Request) string {
				now := time.Now()
				assert.GreaterOrEqual(t, now.UnixMilli(), notBefore.Load())
				switch requests.Add(1) {
				case 1:
					notBefore.Store(now.UnixMilli() + 1000)
					return refusal("1")
				case 2:
					date := now.Add(2 * time.Second).Truncate(time.Second)
					notBefore.Store(date.UnixMilli() - 2) // clients round their clocks
					return refusal(date.UTC().Format(http.TimeFormat))
				case 3:
					return refusal("soon")
				}
				return success
			})
			run := target{urls: []string{closed, url}, timeout: timeout}.driver(t, language)
			require.Equal(t, []string{"v"}, run(get("k"), nil))
		})
	}
}
