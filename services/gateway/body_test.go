package gateway

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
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
