package gateway

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// slowSender sends a body at a rate, and has the deadline of its connection.
type slowSender struct {
	http.ResponseWriter
	body      io.Reader
	perSecond int
	deadline  time.Time
}

func (l *slowSender) SetReadDeadline(t time.Time) error {
	l.deadline = t
	return nil
}

func (l *slowSender) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	if time.Now().After(l.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	return l.body.Read(p[:min(len(p), l.perSecond)])
}

func TestABodyMayArriveSlowlyButNotTrickle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, link := range []struct {
			size, perSecond int
			within          time.Duration
			want            error
		}{
			{1 << 20, 4 << 10, wholeBodyTimeout, nil},
			{6 << 20, 32 << 10, wholeBodyTimeout, nil},
			{1 << 20, 100, bodyTimeout, errSlowBody},
			{maxBody, 2 << 10, wholeBodyTimeout, errSlowBody},
		} {
			began := time.Now()
			l := &slowSender{body: bytes.NewReader(make([]byte, link.size)), perSecond: link.perSecond}
			l.deadline = time.Now().Add(bodyTimeout)
			c := &call{gateway: &Gateway{limits: newLimits(0)}, w: &answerWriter{ResponseWriter: l}}
			c.r = httptest.NewRequest(http.MethodPut, "/", l)
			_, err := c.readBody(maxBody)
			require.Equal(t, link.want, err)
			require.LessOrEqual(t, time.Since(began), link.within+time.Second)
		}
	})
}

func TestAValueIsEmptyOnlyIfItsRequestSaysSo(t *testing.T) {
	const chunked = "Transfer-Encoding: chunked\r\n\r\n"
	for rest, accepted := range map[string]bool{
		"1.0\r\n\r\nnew": false,
		"1.0\r\n" + chunked + "3\r\nnew\r\n0\r\n\r\n": false,
		"1.1\r\n\r\n":                      false,
		"1.0\r\nContent-Length: 0\r\n\r\n": true,
		"1.1\r\nContent-Length: 0\r\n\r\n": true,
		"1.1\r\n" + chunked + "0\r\n\r\n":  true,
	} {
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader("PUT /v1/keys/k HTTP/" + rest)))
		require.NoError(t, err)
		value, err := (&call{gateway: &Gateway{limits: newLimits(0)}, r: r, w: new(answerWriter)}).readBody(maxBody)
		require.Empty(t, value)
		if accepted {
			require.NoError(t, err, rest)
		} else {
			require.Equal(t, errcode.Invalid, errcode.Of(err), rest)
		}
	}
}
