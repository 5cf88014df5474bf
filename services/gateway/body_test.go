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
		for perSecond, arrives := range map[int]bool{4 << 10: true, 100: false} {
			l := &slowSender{body: bytes.NewReader(make([]byte, 1<<20)), perSecond: perSecond}
			l.deadline = time.Now().Add(bodyTimeout)
			c := &call{gateway: &Gateway{limits: newLimits(0)}, w: &answerWriter{ResponseWriter: l}}
			c.r = httptest.NewRequest(http.MethodPut, "/", l)
			_, err := c.readBody(maxBody)
			require.Equal(t, arrives, err == nil, err)
		}
	})
}
