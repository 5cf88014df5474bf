package main

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/statemachine"
)

// dragon is a member of Dragonboat, which syncs its log with the library's defaults. It takes no snapshots.
type dragon struct {
	host *dragonboat.NodeHost
	self uint64
}

func startDragonboat(s setup) (library, error) {
	for _, name := range []string{"raft", "rsm", "transport", "grpc", "dragonboat", "logdb"} {
		logger.GetLogger(name).SetLevel(logger.ERROR)
	}
	host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir: s.dir, RTTMillisecond: 100, RaftAddress: s.addrs[s.self],
		Expert: config.ExpertConfig{LogDB: config.GetSmallMemLogDBConfig(), Engine: config.GetDefaultEngineConfig()},
	})
	if err != nil {
		return nil, err
	}
	peers := map[uint64]dragonboat.Target{}
	for i, addr := range s.addrs {
		peers[uint64(i+1)] = addr
	}
	d := &dragon{host, uint64(s.self + 1)}
	for group := range s.groups {
		err := host.StartReplica(peers, false, newDragonCounter, config.Config{
			ReplicaID: d.self, ShardID: group + 1, CheckQuorum: true, HeartbeatRTT: 1, ElectionRTT: 10,
		})
		if err != nil {
			return nil, err
		}
	}
	return d, nil
}

func (d *dragon) leads(group uint64) (here, known bool) {
	leader, _, known, err := d.host.GetLeaderID(group)
	return leader == d.self, known && err == nil
}

func (d *dragon) apply(ctx context.Context, group uint64, command []byte) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // it rejects calls without a time limit
	defer cancel()
	_, err := d.host.SyncPropose(ctx, d.host.GetNoOPSession(group), command)
	return err
}

type dragonCounter struct{ counter }

func newDragonCounter(uint64, uint64) statemachine.IStateMachine { return &dragonCounter{} }

func (c *dragonCounter) Update(statemachine.Entry) (statemachine.Result, error) {
	return statemachine.Result{Value: c.count()}, nil
}

func (c *dragonCounter) Lookup(any) (any, error) { return c.N, nil }
func (c *dragonCounter) Close() error            { return nil }

func (c *dragonCounter) SaveSnapshot(io.Writer, statemachine.ISnapshotFileCollection, <-chan struct{}) error {
	return errors.New("no snapshots")
}

func (c *dragonCounter) RecoverFromSnapshot(io.Reader, []statemachine.SnapshotFile, <-chan struct{}) error {
	return errors.New("no snapshots")
}
