package delay

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// link returns the ends of a connection that takes 3 ms to the server, and 1 ms back.
func link() (client, server net.Conn) {
	client, nearClient := net.Pipe()
	server, nearServer := net.Pipe()
	go Relay(nearClient, nearServer, Direction{Delay: 3 * time.Millisecond}, Direction{Delay: time.Millisecond})
	return client, server
}

func TestManyPacketsShareOneDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := link()
		began, sent := time.Now(), bytes.Repeat([]byte("0123456"), 100_000)
		_, err := client.Write(sent)
		require.NoError(t, err)
		received := make([]byte, len(sent))
		_, err = io.ReadFull(server, received)
		require.NoError(t, err)
		require.Equal(t, sent, received)
		require.Equal(t, 3*time.Millisecond, time.Since(began))

		_, err = server.Write([]byte("last"))
		require.NoError(t, err)
		require.NoError(t, server.Close())
		answer, err := io.ReadAll(client)
		require.NoError(t, err)
		require.Equal(t, "last", string(answer))
		require.Equal(t, 4*time.Millisecond, time.Since(began))
	})
}

func TestASenderWaitsForAReceiverThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := link()
		defer server.Close()
		require.NoError(t, client.SetWriteDeadline(time.Now().Add(time.Second)))
		var err error
		for i := 0; i < 2*maxPackets && err == nil; i++ {
			_, err = client.Write([]byte{0})
		}
		require.ErrorContains(t, err, "timeout")
	})
}
