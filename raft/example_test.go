package raft_test

import (
	"fmt"

	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/raft"
)

// member is a node with its disk.
type member struct {
	*raft.RawNode
	id   uint64
	disk *raft.MemoryStorage
}

// Three members elect a leader and apply a command. A real owner also calls Tick at regular intervals, writes
// to a disk, and sends the messages over a network.
func Example() {
	voters := []uint64{1, 2, 3}
	var group []member
	for _, id := range voters {
		disk := raft.NewMemoryStorage()
		first := eraftpb.SnapshotMetadata{Index: 1, Term: 1, ConfState: &eraftpb.ConfState{Voters: voters}}
		check(disk.ApplySnapshot(eraftpb.Snapshot{Metadata: &first}))
		disk.SetHardState(eraftpb.HardState{Term: 1, Commit: 1})
		node, err := raft.NewRawNode(&raft.Config{
			ID: id, ElectionTick: 10, HeartbeatTick: 1, Storage: disk, AsyncStorage: true,
		})
		check(err)
		group = append(group, member{node, id, disk})
	}

	check(group[0].Campaign())
	settle(group)
	check(group[0].Propose([]byte("hello")))
	settle(group)
	// Output:
	// member 1 applies hello
	// member 2 applies hello
	// member 3 applies hello
}

// settle does the work of all members, and delivers their messages, until no work is left.
func settle(group []member) {
	send := func(messages []eraftpb.Message) {
		for _, m := range messages {
			check(group[m.To-1].Step(m))
		}
	}
	for busy := true; busy; {
		busy = false
		for _, m := range group {
			for m.HasReady() {
				busy = true
				m.process(m.Ready(), send)
			}
		}
	}
}

// process does the work of a Ready. This group never compacts its logs, so it needs no snapshots.
func (m member) process(rd raft.Ready, send func([]eraftpb.Message)) {
	send(rd.Messages)

	check(m.disk.Append(rd.Entries))
	if !raft.IsEmptyHardState(rd.HardState) {
		m.disk.SetHardState(rd.HardState)
	}
	send(rd.PersistedMessages)
	m.Persisted(rd.Number)

	for _, e := range rd.CommittedEntries {
		if len(e.Data) > 0 { // a new leader begins with an empty entry
			fmt.Printf("member %d applies %s\n", m.id, e.Data)
		}
		m.Applied(e.Index)
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
