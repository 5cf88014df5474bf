package bench

import (
	"context"
	"os/exec"
	"slices"
	"strings"

	"github.com/pingcap/errors"
)

// peer is a store that takes part in a comparison.
type peer struct {
	name string
	// start starts a fresh cluster of three on this machine, with its data in dir, and returns when it serves.
	start func(ctx context.Context, dir string) (peerCluster, error)
}

// peerCluster is a running cluster, as its clients see it. All methods but close are safe for concurrent use.
type peerCluster interface {
	// write writes all keys. In the workload of transactions, they become visible atomically, and a
	// nil value deletes its key.
	write(ctx context.Context, keys, values [][]byte) error
	// read returns the newest value of a key; it is empty if there is none.
	read(ctx context.Context, key []byte) ([]byte, error)
	// scan returns the first pairs of [start, end).
	scan(ctx context.Context, start, end []byte, limit int) (keys, values [][]byte, err error)
	// servers returns the addresses of the processes whose CPU time and memory count.
	servers() *servers
	// close kills all processes, because their data is no longer needed.
	close()
}

// The names of the built-in peers.
const (
	peerShoal     = "shoal"
	peerOwn       = "own"       // Shoal through its own client
	peerEncrypted = "encrypted" // Shoal with encryption at rest
	peerBaseline  = "baseline"  // another build of Shoal
	peerEtcd      = "etcd"
)

// findPeers returns the stores that --peers and --baseline name.
func (o *Compare) findPeers() ([]*peer, error) {
	var peers []*peer
	for _, word := range o.Peers {
		name, command, external := strings.Cut(strings.TrimSpace(word), "=")
		switch {
		case external && name != "" && strings.TrimSpace(command) != "":
			if _, err := exec.LookPath(strings.Fields(command)[0]); err != nil {
				return nil, errors.Annotate(err, "--peers")
			}
			peers = append(peers, o.etcdPeer(name, strings.Fields(command)))
		case (name == peerShoal || name == peerOwn || name == peerEncrypted) && !external:
			peers = append(peers, o.shoalPeer(name, ""))
		case name == peerEtcd && !external:
			peers = append(peers, o.etcdPeer(name, nil))
		default:
			return nil, errors.Errorf("--peers has %q; each must be shoal, own, encrypted, etcd or NAME=COMMAND", word)
		}
	}
	if o.Baseline != "" {
		peers = append(peers, o.shoalPeer(peerBaseline, o.Baseline))
	}
	for i, p := range peers {
		if slices.ContainsFunc(peers[:i], func(other *peer) bool { return other.name == p.name }) {
			return nil, errors.Errorf("--peers has two stores with the name %q", p.name)
		}
	}
	return peers, nil
}
