//go:build e2e

package year

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// network has a proxy before each address that a member advertises, and can cut the links between processes.
// A firewall would need root. A cut link delays all data until it is healed, as TCP does when packets vanish,
// so neither side gets an error.
type network struct {
	t       *testing.T
	running sync.WaitGroup

	mu    sync.Mutex
	cut   *cut // nil while all links work
	conns map[net.Conn]bool
}

// cut separates one process from others. Without others, it separates it from all, including the test.
type cut struct {
	process int
	others  []int
	healed  chan struct{}
}

// port is an address on which a process listens, and the address of its proxy.
type port struct{ own, advertised string }

func newNetwork(t *testing.T) *network {
	n := &network{t: t, conns: make(map[net.Conn]bool)}
	t.Cleanup(func() {
		n.heal()
		n.disconnect()
		n.running.Wait()
	})
	return n
}

// serve runs the proxy of a process until the result is closed. Connections are refused from then on.
func (n *network) serve(p port, server int) io.Closer {
	l, err := net.Listen("tcp", p.advertised)
	require.NoError(n.t, err)
	n.t.Cleanup(func() { l.Close() })
	n.running.Go(func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			n.running.Go(func() { n.forward(from, p.own, server) })
		}
	})
	return l
}

func (n *network) forward(from net.Conn, address string, server int) {
	defer from.Close()
	to, err := net.Dial("tcp", address)
	if err != nil {
		return // the process does not listen yet
	}
	n.mu.Lock()
	n.conns[from] = true
	n.mu.Unlock()
	separated := func(c *cut) bool {
		socket, err := socketOf(from)
		assert.NoError(n.t, err)
		return c.separates(socket, server)
	}
	n.running.Go(func() { n.relay(from, to, separated) })
	n.relay(to, from, separated)
	n.mu.Lock()
	delete(n.conns, from)
	n.mu.Unlock()
}

// relay copies one direction of a connection. A cut also delays its end.
func (n *network) relay(to, from net.Conn, separated func(*cut) bool) {
	defer to.Close()
	var known *cut
	for buffer := make([]byte, 16<<10); ; {
		length, err := from.Read(buffer)
		n.mu.Lock()
		c := n.cut
		n.mu.Unlock()
		if c != nil && c != known && separated(c) {
			<-c.healed
		}
		known = c
		_, failed := to.Write(buffer[:length])
		if err != nil || failed != nil {
			return
		}
	}
}

// sever cuts a member off from others, or from all processes if there are no others.
func (n *network) sever(m *member, others ...*member) {
	c := &cut{process: m.ID(), healed: make(chan struct{})}
	for _, other := range others {
		c.others = append(c.others, other.ID())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut = c
}

func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cut != nil {
		close(n.cut.healed)
	}
	n.cut = nil
}

// disconnect ends all connections, so that each process has to show its present certificate.
func (n *network) disconnect() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for conn := range n.conns {
		conn.Close()
	}
}

// separates reports whether the cut lies between the owner of a socket and a server.
func (c *cut) separates(socket string, server int) bool {
	owns := func(process int) bool {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", process))
		return slices.ContainsFunc(files, func(file string) bool {
			target, err := os.Readlink(file)
			return err == nil && target == socket
		})
	}
	if server == c.process {
		return !owns(c.process) && (c.others == nil || slices.ContainsFunc(c.others, owns))
	}
	return (c.others == nil || slices.Contains(c.others, server)) && owns(c.process)
}

// socketOf returns the name in /proc of the other end of an accepted connection, or "" if that is closed.
// It uses sock_diag(7), because reading /proc/net/tcp for each connection would stall the links that work.
func socketOf(conn net.Conn) (string, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return "", err
	}
	defer unix.Close(fd)
	from, to := conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr)
	request := struct { // inet_diag_req_v2
		Header           unix.NlMsghdr
		Family, Protocol uint8
		_                [6]byte
		FromPort, ToPort [2]byte
		From, To         [16]byte
		_                uint32
		Cookie           int64
	}{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, Cookie: -1}
	request.Header = unix.NlMsghdr{
		Len: uint32(binary.Size(request)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST,
	}
	binary.BigEndian.PutUint16(request.FromPort[:], uint16(from.Port))
	binary.BigEndian.PutUint16(request.ToPort[:], uint16(to.Port))
	copy(request.From[:], from.IP.To4())
	copy(request.To[:], to.IP.To4())
	message, _ := binary.Append(nil, binary.NativeEndian, request)
	if _, err := unix.Write(fd, message); err != nil {
		return "", err
	}
	const typeAt, inodeAt = 4, unix.SizeofNlMsghdr + 68 // in the header, and in inet_diag_msg
	reply := make([]byte, 1024)
	if _, err := unix.Read(fd, reply); err != nil || binary.NativeEndian.Uint16(reply[typeAt:]) == unix.NLMSG_ERROR {
		return "", err
	}
	return fmt.Sprintf("socket:[%d]", binary.NativeEndian.Uint32(reply[inodeAt:])), nil
}

func TestACutFindsTheOwnerOfAConnection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer dialed.Close()
	accepted, err := l.Accept()
	require.NoError(t, err)
	defer accepted.Close()
	socket, err := socketOf(accepted)
	require.NoError(t, err)
	const server, bystander = -1, -2
	require.True(t, (&cut{process: os.Getpid()}).separates(socket, server))
	require.True(t, (&cut{process: server, others: []int{os.Getpid()}}).separates(socket, server))
	require.False(t, (&cut{process: server, others: []int{bystander}}).separates(socket, server))
}
