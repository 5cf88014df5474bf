//go:build linux

package main

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// The obvious proxy has goroutines that read, sleep and write. But Go rounds a sleep up to whole
// milliseconds, and its threads would take much CPU time from the measured processes. So one loop serves all
// sockets, and one timer of the kernel wakes it for the next packet.

const (
	packetSize = 256 << 10
	// maxQueued limits the bytes on their way in one direction. Beyond it, the sender waits.
	maxQueued = 32 << 20
	// retryAfter is the pause after which a full socket is written to again.
	retryAfter = time.Millisecond
)

// packet has the bytes of one read. A packet without bytes is the end of the connection.
type packet struct {
	data []byte
	due  time.Time
}

// direction is one half of a connection. It reads while earlier packets wait, so it limits no bandwidth.
type direction struct {
	from, to int
	delay    time.Duration
	packets  []packet
	queued   int
	// watched is set while epoll watches from, and ended once from has ended.
	watched, ended bool
}

type proxy struct {
	epoll, timer int
	// armed is the time for which the timer is set.
	armed time.Time
	// routes are by listener, and directions by the socket from which they read.
	routes     map[int]route
	directions map[int]*direction
	// waiting has the directions with packets.
	waiting []*direction
	events  [256]unix.EpollEvent
	buffer  [packetSize]byte
}

func newProxy() (p *proxy, err error) {
	p = &proxy{routes: map[int]route{}, directions: map[int]*direction{}}
	if p.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, err
	}
	if p.timer, err = unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC); err != nil {
		return nil, err
	}
	// With EPOLLET, each expiration is one event, so the timer need not be read.
	return p, p.control(unix.EPOLL_CTL_ADD, p.timer, unix.EPOLLET)
}

func (p *proxy) control(operation, fd int, flags uint32) error {
	return unix.EpollCtl(p.epoll, operation, fd, &unix.EpollEvent{Events: unix.EPOLLIN | flags, Fd: int32(fd)})
}

// listen returns the socket of a new route.
func (p *proxy) listen(r route) (int, error) {
	fd, err := listenAt(r.port)
	if err != nil {
		return 0, err
	}
	p.routes[fd] = r
	return fd, p.control(unix.EPOLL_CTL_ADD, fd, 0)
}

// step waits until a socket has data or a packet is due, and handles all of them.
func (p *proxy) step() error {
	n, err := unix.EpollWait(p.epoll, p.events[:], -1)
	if err == unix.EINTR {
		return nil
	}
	for i := 0; i < n && err == nil; i++ {
		fd := int(p.events[i].Fd)
		if d := p.directions[fd]; d != nil {
			err = p.read(d)
		} else if fd != p.timer {
			err = p.accept(fd)
		}
	}
	for _, d := range p.waiting {
		err = cmp.Or(err, p.write(d))
	}
	p.waiting = slices.DeleteFunc(p.waiting, func(d *direction) bool { return len(d.packets) == 0 })
	return cmp.Or(err, p.armTimer())
}

func (p *proxy) accept(listener int) error {
	client, _, err := unix.Accept4(listener, unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK)
	if err != nil {
		return err
	}
	r := p.routes[listener]
	server, err := dial(r.target)
	if err != nil { // the target does not listen yet: the client sees a closed connection, and retries
		return unix.Close(client)
	}
	p.directions[client] = &direction{from: client, to: server, delay: r.there}
	p.directions[server] = &direction{from: server, to: client, delay: r.back}
	return cmp.Or(unix.SetNonblock(server, true), p.watch(p.directions[client]), p.watch(p.directions[server]))
}

// watch makes epoll watch a direction's socket exactly while the direction has room for more.
func (p *proxy) watch(d *direction) error {
	wanted := !d.ended && d.queued < maxQueued
	if wanted == d.watched {
		return nil
	}
	d.watched = wanted
	if wanted {
		return p.control(unix.EPOLL_CTL_ADD, d.from, 0)
	}
	return p.control(unix.EPOLL_CTL_DEL, d.from, 0)
}

func (p *proxy) read(d *direction) error {
	n, err := unix.Read(d.from, p.buffer[:])
	if err == unix.EAGAIN {
		return nil
	}
	n = max(n, 0) // an error ends the connection too
	if len(d.packets) == 0 {
		p.waiting = append(p.waiting, d)
	}
	d.packets = append(d.packets, packet{bytes.Clone(p.buffer[:n]), time.Now().Add(d.delay)})
	d.queued += n
	d.ended = n == 0
	return p.watch(d)
}

// write delivers the packets that are due.
func (p *proxy) write(d *direction) error {
	for len(d.packets) > 0 && time.Until(d.packets[0].due) <= 0 {
		first := &d.packets[0]
		if len(first.data) == 0 {
			return p.disconnect(d)
		}
		n, err := unix.Write(d.to, first.data)
		switch {
		case err == unix.EAGAIN:
			first.due = time.Now().Add(retryAfter)
			continue
		case err != nil: // the other direction reads the end of the connection, after its last data
			n = len(first.data)
		}
		d.queued -= n
		first.data = first.data[n:]
		if len(first.data) == 0 {
			first.data = nil
			d.packets = d.packets[1:]
		}
	}
	return p.watch(d)
}

// disconnect ends both directions of a connection. Closing a socket removes it from epoll.
func (p *proxy) disconnect(d *direction) (err error) {
	for _, fd := range []int{d.from, d.to} {
		*p.directions[fd] = direction{ended: true}
		delete(p.directions, fd)
		err = cmp.Or(err, unix.Close(fd))
	}
	return err
}

// armTimer sets the timer for the earliest packet.
func (p *proxy) armTimer() error {
	if len(p.waiting) == 0 {
		return nil
	}
	next := slices.MinFunc(p.waiting, func(a, b *direction) int { return a.packets[0].due.Compare(b.packets[0].due) })
	if next.packets[0].due.Equal(p.armed) && time.Until(p.armed) > 0 {
		return nil
	}
	p.armed = next.packets[0].due
	left := max(time.Until(p.armed), 1) // 0 would stop the timer
	return unix.TimerfdSettime(p.timer, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil)
}
