package main

import (
	"context"
	"encoding/binary"

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/replica"
)

func (c *counter) Apply(replica.Entry) []byte { return binary.BigEndian.AppendUint64(nil, c.count()) }

// shoal is a host of package replica, with its default configuration. It takes snapshots.
type shoal struct{ *replica.Host }

// creations is the number of groups that are created at the same time.
const creations = 64

func startReplica(s setup) (library, error) {
	h, err := replica.Start(replica.Config{
		Dir: s.dir, Addr: s.addrs[s.self], New: func(uint64) replica.StateMachine { return replica.JSON(new(counter)) },
	})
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
