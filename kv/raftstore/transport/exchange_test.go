package transport

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
)

// BenchmarkExchange compares the transport with the simplest protocol that could replace it: frames with a
// length on a TCP connection, without HTTP/2. An exchange is what a write costs two stores: some messages in
// one frame, and an answer. cpu-µs is the CPU time of both sides.
func BenchmarkExchange(b *testing.B) {
	msgs := make([]*raft_serverpb.RaftMessage, 4)
	for i := range msgs {
		msgs[i] = message(1, 2, uint64(i+1), 1, 150)
	}
	b.Run("grpc", func(b *testing.B) {
		d, answered := &directory{tcp: true}, make(chan struct{}, 1)
		one := start(b, d, 1, "127.0.0.1:0")
		two := start(b, d, 2, "127.0.0.1:0")
		back := []*raft_serverpb.RaftMessage{message(2, 1, 1, 1, 10)}
		two.onDeliver = func([]*raft_serverpb.RaftMessage) {
			two.delivered = nil
			two.Send(back)
		}
		one.onDeliver = func([]*raft_serverpb.RaftMessage) {
			one.delivered = nil
			answered <- struct{}{}
		}
		exchange(b, func() { one.Send(msgs) }, answered)
	})
	b.Run("frames", func(b *testing.B) {
		answered := make(chan struct{}, 1)
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(b, err)
		near, err := net.Dial("tcp", l.Addr().String())
		require.NoError(b, err)
		far, err := l.Accept()
		require.NoError(b, err)
		one, two := newFramed(near), newFramed(far)
		back := []*raft_serverpb.RaftMessage{message(2, 1, 1, 1, 10)}
		two.serve(func([]*raft_serverpb.RaftMessage) { two.out <- back })
		one.serve(func([]*raft_serverpb.RaftMessage) { answered <- struct{}{} })
		exchange(b, func() { one.out <- msgs }, answered)
		for _, c := range []io.Closer{near, far, l} {
			require.NoError(b, c.Close())
		}
		close(one.out)
		close(two.out)
	})
}

func exchange(b *testing.B, send func(), answered chan struct{}) {
	send() // opens the connections
	<-answered
	before := cpuTime(b)
	for b.Loop() {
		send()
		<-answered
	}
	b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-µs")
}

// cpuTime returns the CPU time of this process in microseconds.
func cpuTime(b *testing.B) int64 {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return (u.Utime.Nano() + u.Stime.Nano()) / 1000
}

// framed sends batches of messages over a connection, from a goroutine of its own, as the transport does.
type framed struct {
	conn net.Conn
	out  chan []*raft_serverpb.RaftMessage
}

func newFramed(c net.Conn) *framed { return &framed{c, make(chan []*raft_serverpb.RaftMessage, 1)} }

func (f *framed) serve(deliver func([]*raft_serverpb.RaftMessage)) {
	go func() {
		var frame []byte
		for msgs := range f.out {
			batch := tikvpb.BatchRaftMessage{Msgs: msgs}
			size := batch.Size()
			frame = binary.BigEndian.AppendUint32(frame[:0], uint32(size))
			frame = append(frame, make([]byte, size)...)
			if _, err := batch.MarshalTo(frame[4:]); err != nil {
				return
			}
			if _, err := f.conn.Write(frame); err != nil {
				return
			}
		}
	}()
	go func() {
		in, head := bufio.NewReaderSize(f.conn, 32<<10), make([]byte, 4)
		for {
			if _, err := io.ReadFull(in, head); err != nil {
				return
			}
			frame := make([]byte, binary.BigEndian.Uint32(head))
			if _, err := io.ReadFull(in, frame); err != nil {
				return
			}
			batch := new(tikvpb.BatchRaftMessage)
			if batch.Unmarshal(frame) != nil {
				return
			}
			deliver(batch.Msgs)
		}
	}()
}
