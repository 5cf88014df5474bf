package disk

import (
	"bytes"
	"errors"
	"io"
	"time"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/sim/world"
)

// giveUpTransfer is the time after which a sender counts a transfer without a result as failed.
const giveUpTransfer = 5 * time.Second

// Transfer sends a snapshot from one process to another, and calls sent exactly once with the result, because
// the sender notices the end of the connection. read returns the file, or nil if it does not exist any more.
// receive is called once, at the receiver. Transfer returns the function that sends the file, or nil.
func Transfer(net *world.Network, from, to *world.Process, read func() []byte, receive func(data []byte) bool,
	sent func(ok bool),
) (deliver func()) {
	told, arrived := false, false
	tell := func(ok bool) func() {
		return func() {
			if !told {
				told = true
				sent(ok)
			}
		}
	}
	from.Soon(giveUpTransfer, tell(false))
	data := read()
	if data == nil {
		from.Soon(0, tell(false))
		return nil
	}
	return func() {
		net.Send(from, to, func() {
			if !arrived {
				arrived = true
				net.Send(to, from, tell(receive(data)))
			}
		})
	}
}

// ReadSnapshot returns the content of a snapshot's file, or nil. Then the sending peer no longer exists, or
// the disk fails.
func ReadSnapshot(snapshots *snapfile.Manager, key snapfile.Key) []byte {
	file, err := snapshots.OpenToSend(key)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }()
	data, err := io.ReadAll(file)
	if err != nil {
		return nil
	}
	return data
}

// ReceiveSnapshot reports whether the process now has the complete file. It rejects a damaged one.
func ReceiveSnapshot(p *world.Process, trace *world.Trace, snapshots *snapfile.Manager, key snapfile.Key,
	m *raft_serverpb.RaftMessage, data []byte,
) bool {
	recv, err := snapshots.Receive(key)
	if err != nil {
		return errors.Is(err, snapfile.ErrExists) // from an earlier transfer whose message was lost
	}
	defer recv.Abort()
	if recv.Expect(m.Message.Snapshot, storemsg.NeedsReserve(m)) != nil {
		return false
	}
	if _, err = io.Copy(recv, bytes.NewReader(data)); err == nil {
		_, err = recv.Commit()
	}
	trace.Add(world.Write, p, data)
	return err == nil
}
