//go:build linux

package main

import (
	"cmp"

	"github.com/pingcap/errors"
	"golang.org/x/sys/unix"
)

func loopback(port int) unix.Sockaddr {
	return &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port}
}

// openSocket returns a blocking TCP socket on which use has succeeded. It sends small packets at once, and so
// do the sockets that it accepts.
func openSocket(use func(fd int) error) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	err = cmp.Or(unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), use(fd))
	if err != nil {
		_ = unix.Close(fd) // it has no data
	}
	return fd, err
}

func listenAt(port int) (int, error) {
	fd, err := openSocket(func(fd int) error {
		if err := unix.Bind(fd, loopback(port)); err != nil {
			return err
		}
		return unix.Listen(fd, unix.SOMAXCONN)
	})
	return fd, errors.Annotatef(err, "listen at port %d", port)
}

func dial(port int) (int, error) {
	fd, err := openSocket(func(fd int) error { return unix.Connect(fd, loopback(port)) })
	return fd, errors.Annotatef(err, "connect to port %d", port)
}
