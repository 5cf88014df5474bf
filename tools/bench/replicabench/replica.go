package main

import (
	"context"
	"encoding/binary"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/boltstore"
	"github.com/shoal-kv/shoal/replica/filesnap"
)

func (c *counter) Apply(replica.Entry) []byte { return binary.BigEndian.AppendUint64(nil, c.count()) }

// shoal is a host of package replica, with its default settings. It takes snapshots.
type shoal struct{ *replica.Host }

// creations is the number of groups that are created at the same time.
const creations = 64

func startReplica(s setup) (library, error) { return startHost(s, replica.Config{}) }

// startReplicaOnBolt starts a host on bbolt and snapshot files.
func startReplicaOnBolt(s setup) (library, error) {
	store, err := boltstore.Open(filepath.Join(s.dir, "raft.db"))
	if err != nil {
		return nil, err
	}
	snapshots, err := filesnap.Open(filepath.Join(s.dir, "snapshots"))
	if err != nil {
		return nil, err
	}
	return startHost(s, replica.Config{Log: store, Stable: store, Snapshots: snapshots})
}

func startHost(s setup, c replica.Config) (library, error) {
	c.Dir, c.Addr = s.dir, s.addrs[s.self]
	c.New = func(uint64) replica.StateMachine { return replica.JSON(new(counter)) }
	h, err := replica.Start(c)
	if err != nil {
		return nil, err
	}
	var creating errgroup.Group
	creating.SetLimit(creations)
	for group := range s.groups {
		creating.Go(func() error {
			_, err := h.Create(context.Background(), group+1, s.addrs)
			return err
		})
	}
	return shoal{h}, creating.Wait()
}

func (s shoal) leads(group uint64) (here, known bool) {
	now := s.Group(group).Status()
	return now.Leader.Addr == now.Self.Addr, now.Leader.Addr != ""
}

func (s shoal) apply(ctx context.Context, group uint64, command []byte) error {
	_, err := s.Group(group).Apply(ctx, command)
	return err
}
