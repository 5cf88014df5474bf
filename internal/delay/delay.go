// Package delay gives a connection the latency of a network, for measurements and tests. It does not limit
// the bandwidth: it reads while earlier data still waits, as a link carries many packets at once.
package delay

import (
	"bytes"
	"io"
	"net"
	"sync"
	"time"
)

// One direction of a connection holds at most maxPackets reads of at most packetSize bytes. Beyond that, the
// sender waits.
const (
	packetSize = 64 << 10
	maxPackets = 2048
)

// Direction describes one direction of a connection.
type Direction struct {
	Delay time.Duration
	// Sleep waits for a positive time. nil means time.Sleep, which is exact only in virtual time.
	Sleep func(time.Duration)
}

// Relay passes data between a client and a server until one of them has ended its connection, and its last
// data has arrived. Then it closes both connections.
func Relay(client, server net.Conn, toServer, toClient Direction) {
	var back sync.WaitGroup
	back.Go(func() { toClient.copy(client, server) })
	toServer.copy(server, client)
	back.Wait()
}

type packet struct {
	data []byte
	due  time.Time
}

// copy closes to when from has ended, which ends the other direction too.
func (d Direction) copy(to io.WriteCloser, from io.Reader) {
	if d.Sleep == nil {
		d.Sleep = time.Sleep
	}
	packets := make(chan packet, maxPackets)
	go d.read(from, packets)
	defer to.Close()
	for p := range packets {
		if left := time.Until(p.due); left > 0 {
			d.Sleep(left)
		}
		// After an error, the other direction's read fails too and closes from. Until then, data is dropped.
		_, _ = to.Write(p.data)
	}
}

func (d Direction) read(from io.Reader, packets chan<- packet) {
	defer close(packets)
	buffer := make([]byte, packetSize)
	for {
		n, err := from.Read(buffer)
		if n > 0 {
			packets <- packet{due: time.Now().Add(d.Delay), data: bytes.Clone(buffer[:n])}
		}
		if err != nil {
			return
		}
	}
}
