// Package meta (internal) stores the scheduler's durable data. It consists of an embedded etcd, the election
// of the leading member, and a key-value map whose writes fail once that member no longer leads.
//
// A member has this life cycle:
//
//  1. Start determines the member's group (group.go): its previous group, a group to join, or a new one. It
//     starts the etcd server and waits until it can serve. The member's ports are not etcd's own (serve.go):
//     the client port also has the given services and HTTP handlers, and both follow the certificate files.
//     Then it reads the cluster id, or creates it at the cluster's first start.
//  2. Campaign waits until there is no leader and this member's etcd leads its group. Then it creates the
//     leader key with a lease.
//  3. The Leadership renews this lease. Its End is the time until which no other member can lead, counted
//     from before each renewal was sent, on a monotonic clock. Its Store writes only while the leader key is
//     still the one that it created.
//  4. If the lease stays lapsed for some seconds, etcd elects a leader, or a write fails, the Leadership has
//     ended; Campaign begins again.
//
// After the death of a leader, etcd elects another one: within a few ticks if the connections are broken, and
// otherwise after a second of silence (failover.go). The elected member then waits for the end of the dead
// leader's lease. A leader that resigns is replaced at once.
//
// If a write fails, and not because of the guard, its outcome is undetermined. To keep memory and durable
// data equal, every failed write ends the leadership, and the next term reads the data again.
//
// This package does not know the meaning of the data. The scheduler's server builds the leader's whole state
// for one Leadership and drops it when the Leadership ends.
package meta

import (
	"context"
	"encoding/binary"
	stderrors "errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/election"
)

const (
	// A leader waits for a majority for about 3 s, and so does a member for its leader, unless watchLeader acts
	// sooner. etcd cannot change this timeout while it runs. A single member uses the same one, because others
	// may join it. At its start it has no other member to wait for, so electAlone makes it campaign at once.
	tick, electionTimeout = 100 * time.Millisecond, 3 * time.Second
	electAloneEvery       = 10 * time.Millisecond
	promoteEvery          = 20 * time.Millisecond
	retryEvery            = 100 * time.Millisecond

	slowRequest     = 300 * time.Millisecond
	maxRequestBytes = 150 << 20
	clusterIDKey    = "/pd/cluster_id"
)

// Config configures a member's etcd and the other services on its client port.
type Config struct {
	Name    string
	DataDir string
	// The member listens on ClientURLs and PeerURLs, and registers the advertised URLs.
	ClientURLs, AdvertiseClientURLs []string
	PeerURLs, AdvertisePeerURLs     []string
	// InitialCluster lists the members of a new group as name=peer-url,…; empty means a group of one. Join lists
	// client URLs of a running group to join, separated by commas. When the member has run, its data directory
	// determines the group; InitialCluster then only adds addresses at which members that have moved may be
	// found (addresses.go).
	InitialCluster, Join string
	// Peers replaces both: it has a peer URL of each member, and a member without data asks them whether to
	// found a group or to join (peers.go).
	Peers []string
	// ForceNewCluster makes a member whose group has lost its majority continue alone, once (force.go).
	ForceNewCluster bool
	// Recovered creates a new group with the data of a lost one.
	Recovered *Recovered
	// Register adds gRPC services to the client port, GRPC adds options to its server, and Handlers adds HTTP
	// handlers by pattern.
	Register func(*grpc.Server)
	GRPC     []grpc.ServerOption
	Handlers map[string]http.Handler
	// GuardClients and GuardPeers return handlers that reject requests which their senders may not make: for
	// HTTP requests of clients, and for the port for other members. They may be nil. That port serves before
	// Start returns, so its guard gets its own way to read the member's data.
	GuardClients func(http.Handler) http.Handler
	GuardPeers   func(http.Handler, LocalReader) http.Handler
	// Opened is called when the member's own data can be read, before any port serves. It may be nil.
	Opened func(LocalReader)
	// Security protects all connections, those to other members included.
	Security rpc.Security
	// Encryption seals the values of the keys that begin with one of Sealed (sealing.go); nil means plaintext.
	Encryption *encryption.Policy
	Sealed     []string
	// Hidden is a prefix below one of Sealed, under which the keys are hidden too. It may be empty.
	Hidden string
	// MaxConnections limits the connections to the client URLs; rpc.ClientConnections if 0.
	MaxConnections int
	// AllowedHosts are further names by which browsers may reach the client URLs without TLS.
	AllowedHosts []string
	// Quota is the size of etcd's file above which the writes of other programs are rejected; DefaultQuota if 0.
	Quota int64
	// Lease is how long a leader may lead without renewing its lease.
	Lease time.Duration
	// Wall and Monotonic are the clocks: the first is used only for creating the cluster id, the second for the
	// lease.
	Wall, Monotonic func() time.Time
	// Watch receives events of the leader's lease.
	Watch  LeaseWatch
	Logger *zap.Logger
}

// Recovered is the id and the first data of a cluster that has lost its scheduler group.
type Recovered struct {
	ClusterID uint64
	Ops       []Op
}

// LeaseWatch receives events of a leader's lease. Its functions must not block; nil functions are not called.
type LeaseWatch struct {
	// Renewed is called after each attempt, with its duration.
	Renewed func(took time.Duration, err error)
	// Lost is called after the end of a leadership.
	Lost func(why string)
}

// Member is this process's member of the scheduler group.
type Member struct {
	cfg        Config
	etcd       *embed.Etcd
	client     *clientv3.Client
	database   database
	ports      ports
	closing    atomic.Bool
	forced     atomic.Bool
	encryption atomic.Pointer[registration.Encryption]
	joined     bool
	// savedKeys is the latest value of keysKey.
	savedKeys atomic.Pointer[[]byte]
	// The state of etcd's space (space.go). refused has a value after a rejected write.
	space                      atomic.Pointer[Space]
	quotaUsedUp, defragmenting atomic.Bool
	refused                    chan struct{}
	reclaiming                 sync.Mutex
	// unrecorded is true while forceFile does not record the end of a forced start; only ForcedDone uses it.
	unrecorded bool
	clusterID  uint64
	self       MemberInfo
	leader     atomic.Pointer[MemberInfo] // last seen by Campaign; nil if no leader is known
	// Only Campaign uses these fields. moved is closed when the etcd group elects a leader, which may be this
	// member. elected is the time at which Campaign last noticed an election.
	candidate election.Candidate
	moved     <-chan struct{}
	elected   time.Time
	failed    chan error // the reason why etcd stopped without a request
	// peerURLs are this member's URLs in the form in which the group registers them. registered is closed when
	// followAddresses ends (addresses.go).
	peerURLs   []string
	registered chan struct{}
	ctx        context.Context // ends with Close
	cancel     context.CancelFunc
	watching   sync.WaitGroup
}

// Start starts the member's etcd and returns when it serves. It fails if ctx ends earlier, for instance
// because too few members of the group are up.
func Start(ctx context.Context, cfg Config) (*Member, error) {
	if cfg.Quota == 0 {
		cfg.Quota = DefaultQuota
	}
	if cfg.Encryption == nil {
		cfg.Encryption = encryption.NewPolicy(encryption.Default())
	}
	if err := checkKeys(ctx, &cfg); err != nil {
		return nil, err
	}
	_, noData := os.Stat(databaseIn(cfg.DataDir))
	n := &Member{
		cfg: cfg, candidate: election.Candidate{Lease: cfg.Lease}, failed: make(chan error, 1),
		registered: make(chan struct{}), refused: make(chan struct{}, 1),
	}
	var err error
	if n.peerURLs, err = registeredForm(cfg.Security, cfg.AdvertisePeerURLs); err != nil {
		return nil, err
	}
	alone, forced, err := force(ctx, &cfg)
	if err != nil {
		return nil, err
	}
	n.forced.Store(forced)
	g, err := findGroup(ctx, &cfg)
	if err != nil {
		return nil, err
	}
	n.joined = g.running && noData != nil
	if alone {
		g.size = 1
	}
	ec, err := n.embedConfig(g)
	if err != nil {
		return nil, err
	}
	ec.ForceNewCluster = alone
	n.defragmentFirst()
	if err := n.listen(); err != nil {
		return nil, err
	}
	n.etcd, err = embed.StartEtcd(ec)
	if err != nil {
		n.ports.close()
		return nil, errors.Annotate(err, "start etcd")
	}
	if err := n.begin(ctx, g.size == 1, noData != nil); err != nil {
		return nil, err
	}
	return n, nil
}

// begin makes a member serve whose etcd has just started. isNew means that this start has created the
// member's data. After an error, the member is stopped.
func (n *Member) begin(ctx context.Context, alone, isNew bool) (err error) {
	n.ctx, n.cancel = context.WithCancel(context.Background())
	if err := n.database.hold(n.etcd.Server); err != nil {
		n.abort()
		return err
	}
	ctx, endStart := context.WithCancel(ctx)
	defer endStart()
	n.watching.Go(func() { n.watch(endStart) })
	n.connectSecurely()
	watch := n.listenToLeader()
	n.reconnect()
	n.client = v3client.New(n.etcd.Server)
	if n.cfg.Opened != nil {
		n.cfg.Opened(n.readWhileStarting)
	}
	n.servePeers()
	n.watching.Go(func() { n.followAddresses(n.ctx) })
	if err = n.awaitEtcd(ctx, alone); err != nil {
		err = n.whyNotStarted(err)
		n.abort()
		return err
	}
	if err = n.startEncryption(ctx, isNew); err == nil {
		err = n.promote(ctx)
	}
	n.awaitRegistration(ctx)
	self := n.etcd.Server.Cluster().Member(n.etcd.Server.MemberID())
	if self == nil {
		n.Close()
		return errRemoved
	}
	n.self = memberOf(self)
	n.serveClients()
	if err == nil {
		n.clusterID, err = n.initClusterID(ctx)
	}
	if err != nil {
		err = n.whyNotStarted(err)
		n.Close()
		return err
	}
	n.watching.Go(n.watchSpace)
	n.watching.Go(n.watchKeys)
	if watch != nil {
		n.watching.Go(func() { n.watchLeader(watch) })
	}
	return nil
}

// Joined reports whether this start has added the member to a running group.
func (n *Member) Joined() bool { return n.joined }

// awaitEtcd waits until etcd serves.
func (n *Member) awaitEtcd(ctx context.Context, alone bool) error {
	again := time.NewTicker(electAloneEvery)
	defer again.Stop()
	// etcd compacts the log that it has replayed a moment before its raft learns that the entries are applied.
	// A campaign in that moment reads these entries, and panics. So it waits one more round after the replay.
	replayed := false
	for {
		select {
		case <-n.etcd.Server.ReadyNotify():
			return nil
		case err := <-n.etcd.Err():
			return errors.Annotate(err, "etcd stopped while starting")
		case <-ctx.Done():
			return errors.Annotate(ctx.Err(),
				"etcd is not ready: are enough members of the group up? If more than half of them are lost for good, start one that is left with --force-new-cluster")
		case <-again.C:
			if alone && replayed && n.etcd.Server.Leader() == 0 {
				n.electAlone(ctx)
			}
			applied := n.etcd.Server.AppliedIndex()
			replayed = applied > 0 && applied >= n.etcd.Server.CommittedIndex()
		}
	}
}

// promote makes a member that has joined a voter, as soon as it has the group's data.
func (n *Member) promote(ctx context.Context) error {
	// etcd's own IsLearner panics if the member has been removed.
	isLearner := func(m MemberInfo) bool { return m.Learner && m.ID == uint64(n.etcd.Server.MemberID()) }
	for slices.ContainsFunc(n.Members(), isLearner) {
		_, err := n.client.MemberPromote(ctx, uint64(n.etcd.Server.MemberID()))
		select {
		case <-ctx.Done():
			return errors.Annotate(errors.Join(err, ctx.Err()), "the group gives this member no vote")
		case <-time.After(promoteEvery):
		}
	}
	return nil
}

// electAlone makes this member's etcd campaign at once, with the message that a leader sends to its
// successor. etcd ignores the message while it applies a change of its members, so electAlone is called
// repeatedly.
func (n *Member) electAlone(ctx context.Context) {
	id := uint64(n.etcd.Server.MemberID())
	err := n.etcd.Server.Process(ctx, raftpb.Message{Type: raftpb.MsgTimeoutNow, From: id, To: id})
	if err != nil && ctx.Err() == nil {
		n.cfg.Logger.Warn("etcd does not elect itself at once; it will after its election timeout", zap.Error(err))
	}
}

func (n *Member) fail(err error) {
	select {
	case n.failed <- err:
	default: // one reason is enough
	}
}

func (n *Member) embedConfig(g group) (*embed.Config, error) {
	ec := embed.NewConfig()
	ec.Name, ec.Dir = n.cfg.Name, n.cfg.DataDir
	for _, list := range []struct {
		to   *[]url.URL
		from []string
	}{
		{&ec.AdvertiseClientUrls, n.cfg.AdvertiseClientURLs},
		{&ec.AdvertisePeerUrls, n.cfg.AdvertisePeerURLs},
	} {
		urls, err := parseURLs(list.from)
		if err != nil {
			return nil, err
		}
		*list.to = urls
	}
	ec.ListenClientUrls, ec.ListenPeerUrls = nil, nil // serve.go listens
	if f := n.cfg.Security.Files(); f.Enabled() {
		if err := checkKeyPair(&n.cfg); err != nil {
			return nil, err
		}
		ec.PeerTLSInfo.TrustedCAFile, ec.PeerTLSInfo.CertFile, ec.PeerTLSInfo.KeyFile = f.CA, f.Cert, f.Key
	}
	ec.InitialCluster = g.initial
	if g.running {
		ec.ClusterState = embed.ClusterStateFlagExisting
	}
	ec.TickMs, ec.ElectionMs = uint(tick.Milliseconds()), uint(electionTimeout.Milliseconds())
	ec.WarningUnaryRequestDuration = slowRequest // without a value, etcd reports every request as slow
	ec.MaxRequestBytes = maxRequestBytes
	ec.MaxTxnOps = MaxWrite
	ec.QuotaBackendBytes = n.cfg.Quota + ownReserve
	ec.AutoCompactionMode, ec.AutoCompactionRetention = embed.CompactorModePeriodic, "1h"
	ec.EnableGRPCGateway = false
	ec.ZapLoggerBuilder = embed.NewZapLoggerBuilder(quiet(n.cfg.Logger, &n.closing))
	return ec, nil
}

func parseURLs(list []string) ([]url.URL, error) {
	if len(list) == 0 {
		return nil, errors.New("a client or peer URL is missing")
	}
	urls := make([]url.URL, 0, len(list))
	for _, s := range list {
		u, err := url.Parse(s)
		if err != nil {
			return nil, errors.Annotatef(err, "URL %q", s)
		}
		if u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
			return nil, errors.Errorf("URL %q must have the form http://host:port", s)
		}
		urls = append(urls, *u)
	}
	return urls, nil
}

// initClusterID creates the cluster id at the first start of the first member: seconds of wall time in the
// high bits, random low bits. At any later start it returns the existing id.
func (n *Member) initClusterID(ctx context.Context) (uint64, error) {
	drawn := uint64(n.cfg.Wall().Unix())<<32 | uint64(rand.Uint32())
	var then []clientv3.Op
	if r := n.cfg.Recovered; r != nil {
		drawn, n.clusterID = r.ClusterID, r.ClusterID
		for _, op := range r.Ops {
			then = append(then, clientv3.OpPut(n.key(op.key), string(op.value)))
		}
	}
	then = append(then, clientv3.OpPut(clusterIDKey, strconv.FormatUint(drawn, 10)))
	res, repeated, err := repeatWithoutLeader(ctx, func() (*clientv3.TxnResponse, error) {
		return n.client.Txn(ctx).
			If(clientv3.Compare(clientv3.CreateRevision(clusterIDKey), "=", 0)).
			Then(then...).
			Else(clientv3.OpGet(clusterIDKey)).
			Commit()
	})
	if err != nil {
		return 0, errors.Annotate(err, "read or draw the cluster id")
	}
	if res.Succeeded {
		return drawn, nil
	}
	if n.cfg.Recovered != nil && !repeated { // a repeated transaction finds its own writes
		return 0, errors.Errorf("%s has the data of a scheduler already: a recovery needs an empty data directory, and a "+
			"recovered scheduler starts like any other", n.cfg.DataDir)
	}
	return parseClusterID(res.Responses[0].GetResponseRange().Kvs[0].Value)
}

// repeatWithoutLeader repeats a transaction while etcd's group has no leader, until ctx ends. If it returns
// repeated, an attempt without an answer may have been applied.
func repeatWithoutLeader(ctx context.Context, commit func() (*clientv3.TxnResponse, error)) (
	res *clientv3.TxnResponse, repeated bool, err error,
) {
	for {
		var refused rpctypes.EtcdError
		res, err = commit()
		if err == nil || !stderrors.As(err, &refused) || refused.Code() != codes.Unavailable {
			return res, repeated, err
		}
		repeated = true
		select {
		case <-ctx.Done():
			return nil, repeated, err
		case <-time.After(retryEvery):
		}
	}
}

// parseClusterID reads an id in the form of this package, which is decimal digits, or in the form of PD and
// its recovery tool, which is 8 bytes in big-endian order.
func parseClusterID(value []byte) (uint64, error) {
	id, err := strconv.ParseUint(string(value), 10, 64)
	if err != nil && len(value) == 8 {
		id, err = binary.BigEndian.Uint64(value), nil
	}
	if err != nil || id == 0 {
		// The ID is no user's data.
		return 0, errors.Errorf("cluster id %q in etcd is not a number above 0, neither in digits nor in 8 bytes", value)
	}
	return id, nil
}

// ClusterID returns the cluster's id, which never changes and is never 0.
func (n *Member) ClusterID() uint64 { return n.clusterID }

// Raft returns the state of this member's etcd: its term, and the indexes up to which its log is committed
// and applied.
func (n *Member) Raft() (term, committed, applied uint64) {
	s := n.etcd.Server
	return s.Term(), s.CommittedIndex(), s.AppliedIndex()
}

// Self returns this member.
func (n *Member) Self() MemberInfo { return n.self }

// Err returns a channel that delivers an error if etcd stops without a request.
func (n *Member) Err() <-chan error { return n.failed }

// key returns a key's full name. Names are relative to the cluster's root, except those that begin with a
// slash: they are for programs that do not know the root.
func (n *Member) key(name string) string { return keyIn(n.clusterID, name) }

func keyIn(clusterID uint64, name string) string {
	if strings.HasPrefix(name, "/") {
		return name
	}
	return fmt.Sprintf("/pd/%d/%s", clusterID, name)
}
