package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	raftwal "github.com/hashicorp/raft-wal"
)

// hashicorp is a member of hashicorp/raft, with its default configuration. It takes no snapshots.
type hashicorp struct{ *raft.Raft }

// logStore is what both log stores implement.
type logStore interface {
	raft.LogStore
	raft.StableStore
}

func startRaftWAL(s setup) (library, error) {
	return startHashicorp(s, func() (logStore, error) { return raftwal.Open(s.dir) })
}

func startRaftBolt(s setup) (library, error) {
	return startHashicorp(s, func() (logStore, error) { return raftboltdb.NewBoltStore(filepath.Join(s.dir, "raft.db")) })
}

func startHashicorp(s setup, open func() (logStore, error)) (library, error) {
	if s.groups != 1 {
		return nil, errors.New("hashicorp/raft has one group in a process")
	}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return nil, err
	}
	store, err := open()
	if err != nil {
		return nil, err
	}
	transport, err := raft.NewTCPTransport(s.addrs[s.self], nil, members, 10*time.Second, io.Discard)
	if err != nil {
		return nil, err
	}
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(s.addrs[s.self])
	config.SnapshotThreshold = 1 << 40
	config.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Error})
	r, err := raft.NewRaft(config, &hashicorpCounter{}, store, store, raft.NewDiscardSnapshotStore(), transport)
	if err != nil {
		return nil, err
	}
	var servers []raft.Server
	for _, addr := range s.addrs {
		servers = append(servers, raft.Server{ID: raft.ServerID(addr), Address: raft.ServerAddress(addr)})
	}
	return hashicorp{r}, r.BootstrapCluster(raft.Configuration{Servers: servers}).Error()
}

func (h hashicorp) leads(uint64) (here, known bool) {
	addr, _ := h.LeaderWithID()
	return h.State() == raft.Leader, addr != ""
}

func (h hashicorp) apply(_ context.Context, _ uint64, command []byte) error {
	return h.Apply(command, 10*time.Second).Error()
}

type hashicorpCounter struct{ counter }

func (c *hashicorpCounter) Apply(*raft.Log) any { return c.count() }

func (c *hashicorpCounter) Snapshot() (raft.FSMSnapshot, error) {
	return nil, errors.New("no snapshots")
}

func (c *hashicorpCounter) Restore(io.ReadCloser) error { return errors.New("no snapshots") }
