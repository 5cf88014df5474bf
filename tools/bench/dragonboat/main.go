// Command dragonboat is one member of a replicated key-value store on the raft library Dragonboat, so that
// `shoal bench compare` can measure that library too:
//
//	make measure NAME=compare
//	bin/shoal bench compare --peers shoal,etcd,dragonboat=bin/dragonboat
//
// It serves the few requests of etcd's API that a comparison sends. One raft group has all keys, and the log
// is synced with Dragonboat's defaults. The keys themselves are only in memory: the figures show the
// consensus alone, and are an upper bound for a store that uses it. This is a separate module, so that
// programs that use Shoal do not download Dragonboat.
package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

const (
	group = 1
	// With these values, an election takes as long as with etcd's defaults.
	tickMilliseconds = 100
	heartbeatTicks   = 1
	electionTicks    = 10
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

// run serves until the process is killed. The flags are etcd's.
func run() error {
	name := flag.String("name", "", "`name` of the member")
	dir := flag.String("data-dir", "", "`directory` of the log")
	clients := flag.String("listen-client-urls", "", "`URL` for clients")
	members := flag.String("initial-cluster", "", "`name=URL` of each member")
	for _, same := range []string{
		"advertise-client-urls", "listen-peer-urls", "initial-advertise-peer-urls", "quota-backend-bytes", "max-txn-ops",
	} {
		flag.String(same, "", "has no effect")
	}
	flag.Parse()
	logger.GetLogger("raft").SetLevel(logger.WARNING)

	self, addresses := uint64(0), map[uint64]dragonboat.Target{}
	for i, member := range strings.Split(*members, ",") {
		its, url, _ := strings.Cut(member, "=")
		addresses[uint64(i+1)] = strings.TrimPrefix(url, "http://")
		if its == *name {
			self = uint64(i + 1)
		}
	}
	if self == 0 {
		return fmt.Errorf("--initial-cluster does not have the member %q", *name)
	}
	host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir: *dir, RTTMillisecond: tickMilliseconds, RaftAddress: addresses[self],
		Expert: config.ExpertConfig{LogDB: config.GetSmallMemLogDBConfig(), Engine: config.GetDefaultEngineConfig()},
	})
	if err != nil {
		return err
	}
	defer host.Close()
	err = host.StartConcurrentReplica(addresses, false, newKeys, config.Config{
		ReplicaID: self, ShardID: group, CheckQuorum: true, HeartbeatRTT: heartbeatTicks, ElectionRTT: electionTicks,
	})
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", strings.TrimPrefix(*clients, "http://"))
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	s := &service{host: host, self: self}
	pb.RegisterKVServer(server, s)
	pb.RegisterMaintenanceServer(server, s)
	return server.Serve(listener)
}

// service translates etcd's requests.
type service struct {
	pb.UnimplementedKVServer
	pb.UnimplementedMaintenanceServer
	host *dragonboat.NodeHost
	self uint64
}

// Status returns the leader, so that clients send their requests there.
func (s *service) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	leader, _, _, err := s.host.GetLeaderID(group)
	return &pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: s.self}, Leader: leader}, err
}

// answerBy limits requests without a time limit, which Dragonboat rejects.
const answerBy = 10 * time.Second

func (s *service) write(ctx context.Context, command []byte) error {
	ctx, cancel := context.WithTimeout(ctx, answerBy)
	defer cancel()
	_, err := s.host.SyncPropose(ctx, s.host.GetNoOPSession(group), command)
	return err
}

// Put writes one key.
func (s *service) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := s.write(ctx, appendPut(nil, r)); err != nil {
		return nil, err
	}
	return &pb.PutResponse{Header: &pb.ResponseHeader{}}, nil
}

// Txn atomically writes several keys.
func (s *service) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	var command []byte
	for _, op := range r.Success {
		put := op.GetRequestPut()
		if put == nil || len(r.Compare) > 0 {
			return nil, fmt.Errorf("a transaction can only put keys")
		}
		command = appendPut(command, put)
	}
	if err := s.write(ctx, command); err != nil {
		return nil, err
	}
	return &pb.TxnResponse{Header: &pb.ResponseHeader{}, Succeeded: true}, nil
}

// Range reads one key, linearizably.
func (s *service) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, answerBy)
	defer cancel()
	found, err := s.host.SyncRead(ctx, group, r.Key)
	if err != nil {
		return nil, err
	}
	answer := &pb.RangeResponse{Header: &pb.ResponseHeader{}}
	if value := found.([]byte); value != nil {
		answer.Kvs, answer.Count = []*mvccpb.KeyValue{{Key: r.Key, Value: value}}, 1
	}
	return answer, nil
}
