package node

import (
	"context"
	stderrors "errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Check returns the error with which a store of this configuration would refuse to start because of the
// content of its data directory. It writes nothing, and the store may be running.
func Check(cfg *config.Config, opts ...Option) error {
	return checkStart(context.Background(), cfg, encryption.NewPolicy(cfg.Security.Encryption), opts...)
}

// CheckNextStart is Check within the process of a running store (encryption.Policy.Recheck).
func CheckNextStart(ctx context.Context, running *Node, cfg *config.Config) error {
	return running.engines.atRest.keys.Recheck(cfg.Security.Encryption, func(policy *encryption.Policy) error {
		return checkStart(ctx, cfg, policy, func(n *Node) { n.engines.openers = running.engines.openers })
	})
}

// ReportNextStart makes a store's heartbeats say why its next start would fail. An empty problem ends that.
func ReportNextStart(running *Node, problem string) { running.startProblem.Store(problem) }

func checkStart(ctx context.Context, cfg *config.Config, policy *encryption.Policy, opts ...Option) error {
	n, err := newNode(cfg, zap.NewNop(), opts)
	if err != nil {
		return err
	}
	dir, name := cfg.Storage.DataDir, cfg.Storage.Engine
	if name == config.EngineMem {
		return nil
	}
	if _, err := n.engines.opener(); err != nil {
		return err
	}
	said, err := readEngine(filepath.Join(dir, engineFile))
	if err != nil {
		return err
	}
	if err := sameEngine(dir, name, creator(dir, name, said)); err != nil {
		return err
	}
	if err := n.engines.unlock(ctx, policy); err != nil {
		return err
	}
	return n.checkLayout()
}

// checkLayout compares the format of raw values with the one that the store has registered, because the
// store's own record of it is in the engine, which only one process can open.
func (n *Node) checkLayout() error {
	text, err := os.ReadFile(filepath.Join(n.cfg.Storage.DataDir, recordFile))
	if stderrors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return errors.WithStack(err)
	}
	r, err := registration.ParseRecord(text)
	self := slices.IndexFunc(r.Stores, func(s *metapb.Store) bool {
		return err == nil && s.Id == r.StoreID // the store also starts without a record, and writes a new one
	})
	if self < 0 || registration.MarkedTTL(r.Stores[self]) == n.cfg.Storage.EnableTTL {
		return nil
	}
	return &datadir.LayoutError{StoreID: r.StoreID, Made: layoutOf(!n.cfg.Storage.EnableTTL), Asked: n.layout()}
}
