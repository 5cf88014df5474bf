package rpc

import (
	"cmp"
	stderrors "errors"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"

	"github.com/pingcap/errors"
)

// The ports of FreeAddresses. Operating systems assign higher ports to outgoing connections and to listeners
// at port 0, so no other process gets such a port by accident, and a server that starts again finds its port
// free. A process reserves them in blocks.
const firstFree, freePorts, blockPorts = 21000, 11000, 20

// search is the state of this process's search for ports.
var search = struct {
	sync.Mutex
	tried int
	// reserved has the sockets that hold this process's blocks, by their first ports.
	reserved map[int]net.PacketConn
}{reserved: map[int]net.PacketConn{}}

// FreeAddresses returns n addresses of a host on which no process listens, for servers that must know their
// ports before they listen. It does not return an address again, here or in another process, while this one
// lives and has not tried all ports.
func FreeAddresses(host string, n int) (found []string, err error) {
	search.Lock()
	defer search.Unlock()
	first := os.Getpid() * 97 // a process does not begin with the ports that its predecessor has just used
	for range freePorts {
		if len(found) == n {
			break
		}
		search.tried++
		port := firstFree + (first+search.tried)%freePorts
		if err = reserve(port - port%blockPorts); err != nil {
			continue
		}
		var l net.Listener
		addr := net.JoinHostPort(host, strconv.Itoa(port))
		if l, err = net.Listen("tcp", addr); err == nil {
			found = append(found, addr)
			_ = l.Close() // it has accepted nothing
		} else if !stderrors.Is(err, syscall.EADDRINUSE) {
			break // the host is wrong, and going on would reserve all blocks
		}
	}
	if len(found) < n {
		return nil, errors.Annotate(cmp.Or(err, error(syscall.EADDRINUSE)), "there are no free ports")
	}
	return found, nil
}

// reserve keeps the searches of other processes out of a block, also while its servers do not listen. It
// binds the block's first port for UDP on loopback, which no server needs. It fails only if that is taken.
func reserve(block int) error {
	if search.reserved[block] != nil {
		return nil
	}
	socket, err := net.ListenPacket("udp", net.JoinHostPort("127.0.0.1", strconv.Itoa(block)))
	if stderrors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	search.reserved[block] = socket
	return nil
}
