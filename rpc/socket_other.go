//go:build !linux || race

package rpc

import "net"

// plainReadBuffer is the size of grpc's reads without TLS. Each connection of a server keeps such a buffer.
const plainReadBuffer = keptReadBuffer

// newSocket returns conn. Only Linux has a faster replacement.
func newSocket(conn net.Conn) net.Conn { return conn }
