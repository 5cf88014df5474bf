package meta

import (
	"context"
	stderrors "errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/rpc"
)

// With Config.Peers, all members have the same configuration at every start, as the pods of a StatefulSet do.
// A member without data must then find out whether the cluster is new, or its own volume was lost.
//
// The obvious rule, "the first member founds a group unless another one answers", fails if the first member
// has lost its volume while the others are down: it would found a second cluster, and new stores and clients
// would believe it. So silence proves nothing. The member with the lowest URL founds a group only when every
// other member answers that it has no data either. All others never found one, so there is no race. They join
// as soon as a group runs. A member that the group still lists has lost its votes and acknowledged entries
// with its data, so it first removes its former self, and joins with a new ID.
//
// The founder does not lead until a second member votes. Otherwise it could accept stores and writes while
// the others still answer that they are empty, lose its volume, and found a second cluster.

// foundingFile is in the data directory of a founder until its group has had a second voter.
const foundingFile = "founding"

// emptyHeader marks the answer of a member without data. Its value is the member's list of peers: with
// different lists, two members could each have the lowest URL.
const emptyHeader = "Shoal-Empty-Member-Of"

// askPeersEvery is the pause between two rounds of questions.
const askPeersEvery = 250 * time.Millisecond

// peerList is the checked form of Config.Peers.
type peerList struct {
	all  []string // sorted
	self string
}

func (l peerList) String() string { return strings.Join(l.all, ",") }

func parsePeers(cfg *Config) (peerList, error) {
	all, err := registeredForm(cfg.Security, cfg.Peers)
	if err != nil {
		return peerList{}, errors.Annotate(err, "peers")
	}
	advertised, err := registeredForm(cfg.Security, cfg.AdvertisePeerURLs)
	if err != nil {
		return peerList{}, err
	}
	own := slices.DeleteFunc(advertised, func(u string) bool { return !slices.Contains(all, u) })
	if len(own) != 1 {
		return peerList{}, errors.Errorf("peers (%s) must have exactly one of this scheduler's advertised peer URLs (%s)",
			strings.Join(all, ","), strings.Join(cfg.AdvertisePeerURLs, ","))
	}
	return peerList{all, own[0]}, nil
}

// findByPeers returns the group of a member without data. It waits until that is known, or ctx ends.
func findByPeers(ctx context.Context, cfg *Config) (group, error) {
	peers, err := parsePeers(cfg)
	if err != nil {
		return group{}, err
	}
	stop, err := serveEmpty(cfg, peers)
	if err != nil {
		return group{}, err
	}
	defer stop()
	for logged := ""; ; {
		running, unknown := askPeers(ctx, cfg, peers)
		var reason error
		switch {
		case len(running) > 0 && hasTwin(ctx, cfg, peers):
			reason = errors.Errorf("another scheduler with data runs at this one's peer URL %s: stop it, or correct "+
				"advertise-peer-urls", peers.self)
		case len(running) > 0:
			initial, err := rejoin(ctx, cfg, running)
			if err == nil {
				return joined(initial), nil
			}
			reason = errors.Annotate(err, "a group runs, but does not accept this scheduler yet")
		case len(unknown) > 0:
			reason = errors.Errorf("these peers may have the cluster's data, so start them: %s", strings.Join(unknown, "; "))
		case peers.self == peers.all[0]:
			cfg.Logger.Info("no scheduler has data, so this one founds a new cluster")
			if len(peers.all) > 1 {
				err = saveFile(cfg.DataDir, foundingFile, "")
			}
			return group{initial: aloneIn(cfg), size: 1}, err
		default:
			reason = errors.Errorf("no scheduler has data, and %s founds the cluster", peers.all[0])
		}
		if reason.Error() != logged && ctx.Err() == nil {
			logged = reason.Error()
			cfg.Logger.Info("this scheduler has no data, and waits", zap.String("reason", logged))
		}
		select {
		case <-ctx.Done():
			return group{}, errors.Annotatef(ctx.Err(), "this scheduler has no data, and has waited (%s)", logged)
		case <-time.After(askPeersEvery):
		}
	}
}

// awaitSecondVoter waits until the group that this member has founded has another voter, or ctx ends. A
// member that is restarted without Config.Peers may lead alone.
func (n *Member) awaitSecondVoter(ctx context.Context) error {
	file := filepath.Join(n.cfg.DataDir, foundingFile)
	if _, err := os.Stat(file); err != nil {
		return nil //nolint:nilerr // only a founder has the file
	}
	if len(n.cfg.Peers) > 1 {
		n.cfg.Logger.Info("this scheduler has founded the cluster, and leads when one of its peers has joined")
	}
	otherVoter := func(m MemberInfo) bool { return m.ID != n.self.ID && !m.Learner }
	for len(n.cfg.Peers) > 1 && !slices.ContainsFunc(n.Members(), otherVoter) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(promoteEvery):
		}
	}
	if err := os.Remove(file); err != nil {
		n.cfg.Logger.Warn("delete this file, or this scheduler cannot lead alone after a recovery", zap.Error(err))
	}
	return nil
}

// serveEmpty answers on the ports for members that this one has no data, until stop returns.
func serveEmpty(cfg *Config, peers peerList) (stop func(), err error) {
	urls, err := parseURLs(cfg.PeerURLs)
	if err != nil {
		return nil, err
	}
	var p ports
	p.raft = rpc.HTTPServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(emptyHeader, peers.String())
		w.WriteHeader(http.StatusServiceUnavailable) // etcd's transport repeats its messages after this status
	}), rpc.Hosts{})
	p.raft.ErrorLog = zap.NewStdLog(zap.NewNop())
	limited := cfg.Security.Limited(rpc.SideLimits())
	for _, u := range urls {
		l, err := rpc.Listen(u.Host)
		if err != nil {
			p.close()
			return nil, err
		}
		l = limited.HTTP(l)
		p.peers = append(p.peers, l)
		p.running.Go(func() { _ = p.raft.Serve(l) }) // if it fails, the others wait, and name this member
	}
	return p.close, nil
}

// askPeers returns the client URLs of a group that has run, and describes each peer of which it is not known
// that it is empty.
func askPeers(ctx context.Context, cfg *Config, peers peerList) (running, unknown []string) {
	client := membersClient(cfg)
	for _, url := range peers.all {
		if url == peers.self {
			continue
		}
		members, emptyOf, err := listMembers(ctx, client, url)
		switch {
		case err != nil:
			unknown = append(unknown, url+" does not answer ("+lastCause(err)+")")
		case emptyOf == "":
			unknown = append(unknown, url+" is starting")
		case emptyOf != peers.String():
			unknown = append(unknown, url+" has other peers ("+emptyOf+")")
		}
		for _, m := range members {
			if !slices.Contains(m.PeerURLs, peers.self) {
				running = append(running, m.ClientURLs...)
			}
		}
	}
	slices.Sort(running)
	return slices.Compact(running), unknown
}

// hasTwin reports whether a member with data answers at this one's URL, as when a configuration was copied to
// another host unchanged. rejoin would take that member for this one's former self, and remove it.
func hasTwin(ctx context.Context, cfg *Config, peers peerList) bool {
	members, _, _ := listMembers(ctx, membersClient(cfg), peers.self) // a host need not reach its own URL
	return len(members) > 0
}

// lastCause omits the addresses in an error, which would make each round log another text.
func lastCause(err error) string {
	text := err.Error()
	return strings.TrimSpace(text[strings.LastIndex(text, ": ")+1:])
}

// rejoin makes one attempt to join the group at these client URLs, in place of the member that the group
// lists at this one's peer URL. That is this member before it lost its data, or an earlier attempt.
func rejoin(ctx context.Context, cfg *Config, running []string) (initial string, err error) {
	joining := *cfg
	joining.Join = strings.Join(running, ",")
	client, err := connect(ctx, &joining)
	if err != nil {
		return "", err
	}
	defer func() { _ = client.Close() }() // no call is in progress
	call, cancel := context.WithTimeout(ctx, joinCallBy)
	defer cancel()
	listed, err := client.MemberList(call)
	if err != nil {
		return "", errors.Annotate(err, "more than half of its members must be up")
	}
	for _, m := range listed.Members {
		if !intersect(m.PeerURLs, cfg.AdvertisePeerURLs) {
			continue
		}
		if _, err := client.MemberRemove(call, m.ID); err != nil && !stderrors.Is(err, rpctypes.ErrMemberNotFound) {
			return "", errors.Annotate(err, "its former member is not removed")
		}
		cfg.Logger.Warn("this scheduler has no data, so it has removed its former member from the group", zap.Uint64("id", m.ID))
	}
	// Each refusal may be temporary here, because the member that answers may still list the removed one.
	initial, _, err = tryJoin(ctx, client, &joining, nil)
	return initial, err
}
