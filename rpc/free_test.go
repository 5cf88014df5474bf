package rpc

import (
	"maps"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFreeAddresses(t *testing.T) {
	first, err := FreeAddresses("127.0.0.1", 1)
	require.NoError(t, err)
	taken, err := net.Listen("tcp", first[0])
	require.NoError(t, err)
	defer taken.Close()
	search.tried-- // try the same port again
	more, err := FreeAddresses("127.0.0.1", 3)
	require.NoError(t, err)
	require.Len(t, more, 3)
	require.NotContains(t, more, first[0])
	require.NotEqual(t, more[0], more[1])

	_, err = FreeAddresses("192.0.2.1", 1) // reserved for documentation: no machine has it
	require.ErrorContains(t, err, "there are no free ports")
}

// Another process gets none of the addresses, although no server listens at them yet.
func TestFreeAddressesOfTwoProcessesDiffer(t *testing.T) {
	began := search.tried
	first, err := FreeAddresses("127.0.0.1", 2*blockPorts)
	require.NoError(t, err)

	held := search.reserved
	search.tried, search.reserved = began, map[int]net.PacketConn{} // as in a process that begins at the same port
	defer func() { maps.Copy(search.reserved, held) }()
	second, err := FreeAddresses("127.0.0.1", 2*blockPorts)
	require.NoError(t, err)
	for _, addr := range second {
		require.NotContains(t, first, addr)
	}
}
