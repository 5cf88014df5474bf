package memnet

import (
	"io"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAnAddressHasOneListener(t *testing.T) {
	var n Network
	first, err := n.Listen("a:1")
	require.NoError(t, err)
	other, err := n.Listen("a:0")
	require.NoError(t, err)
	require.Equal(t, "a:2", other.Addr().String())

	require.NoError(t, first.Close())
	_, err = n.Dial(t.Context(), "a:1")
	require.ErrorIs(t, err, syscall.ECONNREFUSED)
	_, err = n.Listen("a:1")
	require.NoError(t, err)
	require.NoError(t, first.Close(), "this must not free the address of its successor")
	_, err = n.Listen("a:1")
	require.ErrorContains(t, err, "in use")
}

func TestVirtualTimeAdvancesDuringARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Network
		l, err := n.Listen("a:1")
		require.NoError(t, err)
		go func() {
			conn, err := l.Accept()
			assert.NoError(t, err)
			time.Sleep(time.Hour)
			io.WriteString(conn, "late")
			conn.Close()
		}()
		conn, err := n.Dial(t.Context(), "a:1")
		require.NoError(t, err)
		text, err := io.ReadAll(conn)
		require.NoError(t, err)
		require.Equal(t, "late", string(text))
	})
}
