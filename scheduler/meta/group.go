package meta

import (
	"context"
	stderrors "errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
)

const (
	// joinFile, in the data directory, contains the group's members at the time when the group added this
	// member. It is written before etcd first starts. So a member that stopped between its addition and its
	// first run needs only its data directory.
	joinFile = "join"

	joinBy     = time.Minute // a group rejects new members until all its members have been connected for 5 s
	joinCallBy = 5 * time.Second
	joinEvery  = 500 * time.Millisecond
	openBy     = time.Second
)

// group is the information about the group that etcd needs at its start.
type group struct {
	initial string // name=peer-url,…; ignored by a member that has run before
	size    int
	running bool // the other members are already running
}

// findGroup uses the first of these that exists: the data of a member that has run before; the peers'
// answers; the answer to an earlier attempt to join; the group to join; the configured members of a new
// group.
func findGroup(ctx context.Context, cfg *Config) (group, error) {
	alone := aloneIn(cfg)
	if _, err := os.Stat(filepath.Join(cfg.DataDir, "member", "wal")); err == nil {
		g := group{initial: alone}
		if cfg.InitialCluster != "" {
			g.initial = cfg.InitialCluster
		}
		known, err := membersOnDisk(filepath.Join(cfg.DataDir, "member", "snap", "db"))
		reportWithoutEffect(cfg, known)
		if g.size = len(known); g.size == 0 { // the member stopped before etcd had written them
			g.size = sizeOf(g.initial)
		}
		if err == nil {
			err = checkName(cfg, known)
		}
		return g, err
	}
	if len(cfg.Peers) > 0 {
		return findByPeers(ctx, cfg)
	}
	saved, err := os.ReadFile(filepath.Join(cfg.DataDir, joinFile))
	switch {
	case err == nil:
		return joinedBefore(ctx, cfg, string(saved))
	case !stderrors.Is(err, os.ErrNotExist):
		return group{}, errors.Annotate(err, "read the group that was joined")
	case cfg.Join != "":
		return join(ctx, cfg)
	case cfg.InitialCluster == "":
		return group{initial: alone, size: 1}, nil
	}
	if err := checkInitial(cfg); err != nil {
		return group{}, err
	}
	return group{initial: cfg.InitialCluster, size: sizeOf(cfg.InitialCluster)}, checkFirstStart(ctx, cfg)
}

// aloneIn returns the initial members of a group that has only this one.
func aloneIn(cfg *Config) string {
	return cfg.Name + "=" + strings.Join(cfg.AdvertisePeerURLs, ","+cfg.Name+"=")
}

// reportWithoutEffect logs which settings for a first start no longer have an effect.
func reportWithoutEffect(cfg *Config, known []MemberInfo) {
	if cfg.Join != "" {
		cfg.Logger.Info("join has no effect: this scheduler has joined a group before", zap.String("join", cfg.Join))
	}
	if cfg.InitialCluster == "" || len(known) == 0 {
		return
	}
	if err := checkInitial(cfg); err != nil {
		cfg.Logger.Warn("initial-cluster is outdated: if all schedulers get other addresses, they find each other by it",
			zap.Error(err))
	}
	urls := configuredURLs(cfg.InitialCluster)
	for _, m := range known {
		delete(urls, m.Name)
	}
	if len(urls) > 0 {
		cfg.Logger.Info("initial-cluster adds no members to a group that has run before: start others with join",
			zap.Strings("not-members", slices.Sorted(maps.Keys(urls))))
	}
}

// checkInitial returns an error if the configured members of a new group are wrong.
func checkInitial(cfg *Config) error {
	found := false
	for pair := range strings.SplitSeq(cfg.InitialCluster, ",") {
		name, peer, ok := strings.Cut(pair, "=")
		if !ok || name == "" || peer == "" {
			return errors.Errorf("initial cluster %q: %q must have the form name=http://host:port", cfg.InitialCluster, pair)
		}
		if name != cfg.Name {
			continue
		}
		found = true
		if !slices.Contains(cfg.AdvertisePeerURLs, peer) {
			return errors.Errorf("initial cluster %q: %s has the peer URL %s, but advertises %s",
				cfg.InitialCluster, name, peer, strings.Join(cfg.AdvertisePeerURLs, ","))
		}
	}
	if !found {
		return errors.Errorf("initial cluster %q does not name this member, %s", cfg.InitialCluster, cfg.Name)
	}
	return nil
}

// sizeOf returns the number of different names in name=url,name=url,….
func sizeOf(initial string) int {
	names := map[string]struct{}{}
	for pair := range strings.SplitSeq(initial, ",") {
		name, _, _ := strings.Cut(pair, "=")
		names[name] = struct{}{}
	}
	return len(names)
}

// join adds this member to a running group and stores the answer. It repeats a rejected request for some
// time, because a group adds one member at a time, and only while all the others are up.
func join(ctx context.Context, cfg *Config) (group, error) {
	ctx, cancel := context.WithTimeout(ctx, joinBy)
	defer cancel()
	client, err := connect(ctx, cfg)
	if err != nil {
		return group{}, err
	}
	defer func() { _ = client.Close() }() // no call is in progress
	for reason := error(nil); ; {
		initial, again, err := tryJoin(ctx, client, cfg, nil)
		if err == nil {
			return joined(initial), saveFile(cfg.DataDir, joinFile, initial)
		}
		if reason == nil || ctx.Err() == nil { // an attempt that was canceled does not know the reason
			reason = errors.Annotatef(err, "cannot join the group at %s", cfg.Join)
		}
		if !again {
			return group{}, reason
		}
		cfg.Logger.Info("the group does not accept this member yet; it will be asked again", zap.Error(reason))
		select {
		case <-ctx.Done():
			return group{}, reason
		case <-time.After(joinEvery):
		}
	}
}

func joined(initial string) group {
	return group{initial: initial, size: sizeOf(initial), running: true}
}

// connect returns a client of the group to join.
func connect(ctx context.Context, cfg *Config) (*clientv3.Client, error) {
	var endpoints []string
	for u := range strings.SplitSeq(cfg.Join, ",") {
		endpoints = append(endpoints, cfg.Security.URL(u))
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, Context: ctx, Logger: zap.NewNop(), TLS: cfg.Security.ClientConfig(),
	})
	return client, errors.Annotatef(err, "join %s", cfg.Join)
}

// joinedBefore returns the group of a member that was added and has never run. saved is the group's answer to
// the addition. Members may have moved since, also this one, so joinedBefore asks the group again if it can
// be reached.
func joinedBefore(ctx context.Context, cfg *Config, saved string) (group, error) {
	if cfg.Join == "" {
		return joined(saved), nil
	}
	client, err := connect(ctx, cfg)
	if err != nil {
		return group{}, err
	}
	defer func() { _ = client.Close() }() // no call is in progress
	initial, again, err := tryJoin(ctx, client, cfg, configuredURLs(saved)[cfg.Name])
	switch {
	case err == nil:
		return joined(initial), saveFile(cfg.DataDir, joinFile, initial)
	case !again:
		return group{}, errors.Annotatef(err, "cannot join the group at %s", cfg.Join)
	}
	cfg.Logger.Warn("the group to join gives no answer; this member looks for the others where they were when it was added",
		zap.Error(err))
	return joined(saved), nil
}

// tryJoin makes one attempt. It first reads the members, because an earlier attempt may have succeeded
// without an answer. It reads them from one member without a quorum: a single scheduler that has added a
// second one has no majority until the second one runs. If the answer is out of date, the group rejects the
// addition.
//
// The member joins as a learner, which does not vote. The group's majority therefore does not depend on it
// until it has the data (promote).
//
// former are the peer URLs with which this member was added earlier; the group registers the current ones.
func tryJoin(ctx context.Context, client *clientv3.Client, cfg *Config, former []string,
) (initial string, again bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinCallBy)
	defer cancel()
	listed, err := client.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return "", true, errors.Annotate(err, "no scheduler there lists its group: is one running?")
	}
	self, starting, err := findSelf(listed.Members, cfg, former)
	switch {
	case err != nil:
		return "", false, err
	case starting != nil: // the first member learns the name of a second one only after some ten seconds
		return "", true, errors.Errorf("member %d (%s) was added but has never run: start it, or remove it with "+
			"`shoal ctl member delete id %d`", starting.ID, strings.Join(starting.PeerURLs, ","), starting.ID)
	}
	members := listed.Members
	switch {
	case self == nil:
		res, err := client.MemberAddAsLearner(ctx, cfg.AdvertisePeerURLs)
		if err != nil {
			return "", true, explainAdd(err) // if a retry cannot help, findSelf reports the reason
		}
		members = res.Members
	case !intersect(self.PeerURLs, cfg.AdvertisePeerURLs):
		res, err := client.MemberUpdate(ctx, self.ID, cfg.AdvertisePeerURLs)
		if err != nil {
			return "", true, errors.Annotate(err, "the member's new peer URLs are not registered")
		}
		members = res.Members
	}
	var pairs []string
	for _, m := range members {
		name := m.Name
		if name == "" {
			name = cfg.Name
		}
		for _, peer := range m.PeerURLs {
			pairs = append(pairs, name+"="+peer)
		}
	}
	return strings.Join(pairs, ","), false, nil
}

// findSelf returns self, which is this member if an earlier attempt has added it, and starting, which is
// another member that was added and probably has not run yet. Both may be nil. An error names the member that
// permanently prevents the addition.
func findSelf(members []*etcdserverpb.Member, cfg *Config, former []string,
) (self, starting *etcdserverpb.Member, _ error) {
	for _, m := range members {
		same := intersect(m.PeerURLs, cfg.AdvertisePeerURLs)
		switch {
		case m.Name == "" && (same || intersect(m.PeerURLs, former)):
			self = m
		case m.Name == "":
			starting = m
		case m.Name == cfg.Name:
			return nil, nil, errors.Errorf("it has a member named %s already (%s): choose another name, or, if that was this "+
				"member and its data is lost, remove it first with `shoal ctl member delete name %s`",
				m.Name, strings.Join(m.PeerURLs, ","), m.Name)
		case same:
			return nil, nil, errors.Errorf("its member %s has the peer URL %s already", m.Name, strings.Join(m.PeerURLs, ","))
		}
	}
	return self, starting, nil
}

// intersect reports whether two lists of URLs have one in common.
func intersect(a, b []string) bool {
	return slices.ContainsFunc(a, func(u string) bool { return slices.Contains(b, u) })
}

func explainAdd(err error) error {
	switch {
	case stderrors.Is(err, rpctypes.ErrUnhealthy), stderrors.Is(err, rpctypes.ErrMemberNotEnoughStarted):
		return errors.Annotate(err, "all its members must be up, and have been for some seconds")
	}
	return errors.Annotate(err, "the member is not added")
}

// saveFile writes the file atomically.
func saveFile(dir, name, text string) error {
	path := filepath.Join(dir, name)
	err := files.MakeDir(dir, 0o700)
	if err == nil {
		err = files.Write(path, []byte(text), 0o600)
	}
	return errors.Annotatef(err, "write %s", path)
}
