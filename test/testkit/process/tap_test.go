//go:build e2e

package process

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTap(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	w := NewTap(t, "secret")
	conn, err := net.Dial("tcp", w.Before("ports", l.Addr().String()))
	require.NoError(t, err)
	defer conn.Close()
	end, err := l.Accept()
	require.NoError(t, err)
	defer end.Close()
	for _, step := range []struct {
		from, to net.Conn
		part     string
		plain    bool
	}{{conn, end, "a sec", false}, {end, conn, "ret", false}, {conn, end, "r", false}, {conn, end, "et b", true}, {end, conn, "c", true}} {
		_, err = io.WriteString(step.from, step.part)
		require.NoError(t, err)
		_, err = io.ReadFull(step.to, make([]byte, len(step.part)))
		require.NoError(t, err)
		require.Equal(t, step.plain, w.Passed()["ports"].Plain, step.part)
	}
	require.Equal(t, map[string]Traffic{"ports": {Bytes: 14, Plain: true}}, w.Passed())
	w.Cut()
	_, err = end.Read(make([]byte, 1))
	require.Error(t, err)
}

// Without TLS, the tap finds a key between all processes. It would also find the key if only one process did
// not use TLS.
func TestTapFindsPlainKeys(t *testing.T) {
	const secret = "a plain key"
	w := NewTap(t, secret)
	c := Setup{Schedulers: 3, Stores: 3, Tap: w}.Start(t, Binary(t))
	c.Run("ctl", "kv", "put", secret, "value", "--txn=false") // only raw keys are boundaries as they are
	c.Split(secret)
	require.Eventually(t, func() bool {
		passed := w.Passed()
		return passed[StorePorts].Plain && passed[SchedulerPorts].Plain && passed[PeerPorts].Plain
	}, time.Minute, 50*time.Millisecond, "the key passes between all")
}
