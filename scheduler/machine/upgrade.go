package machine

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// finishedKey holds the level up to which the cluster's upgrade is finished, as a decimal number. The data of
// the first release lacks the key, and has level 0.
const finishedKey = "raft/finished"

// ClusterLevel returns what every store receives in the answers to its registrations and heartbeats. The
// known level is the highest one that the leading scheduler and all stores know. A store that is down counts
// too, unless it cannot come back.
func (t *Term) ClusterLevel() registration.Cluster {
	c := registration.Cluster{
		Known: feature.Latest, Finished: t.finished, Data: t.data, Emptying: t.emptying.number, Keyspaces: t.toldKeyspaces(),
		Access: t.toldAccess(), DeletedKeyspaces: t.spaces.deleted,
		Reserving: t.reserving.number, Reserved: t.reserved(), Fence: t.toldFence(),
	}
	if t.data.HasTransactions() {
		c.TxnSafePoint, c.GCSafePoint = t.safe.txn, min(t.safe.gc, t.HeardPoint())
		c.Held, c.HeldHeard = t.consumers.held, len(t.consumers.held) > 0 && t.HeardPoint() == t.safe.txn
	}
	for _, s := range t.Cluster.Stores() {
		if s.MayComeBack() {
			c.Known = min(c.Known, max(s.Self.Level, t.finished)) // a lower level cannot register again
		}
	}
	return c
}

// OlderBuildError means that a store may not join, because the cluster may have data that the store's build
// cannot read.
type OlderBuildError struct {
	StoreID         uint64
	Level, Finished uint32
}

func (e *OlderBuildError) Error() string {
	return fmt.Sprintf("store %d runs a build of feature level %d, and the upgrade of this cluster to level %d is finished: the data may hold what "+
		"this build cannot read. Start the store with a build of level %d or later (shoal ctl upgrade shows those of the other stores)",
		e.StoreID, e.Level, e.Finished, e.Finished)
}

func (t *Term) checkLevel(id uint64, self registration.Store) error {
	if self.Level < t.finished {
		return &OlderBuildError{StoreID: id, Level: self.Level, Finished: t.finished}
	}
	return nil
}

// FinishUpgrade finishes the upgrade to this scheduler's level, after which builds that do not know the level
// cannot come back. missing describes the other schedulers that do not know it; the term itself checks the
// stores. FinishUpgrade returns nil if the upgrade is already finished.
func (t *Term) FinishUpgrade(missing []string) (*Save, error) {
	if !t.Bootstrapped() {
		return nil, ErrNotBootstrapped
	}
	if t.finished >= feature.Latest {
		return nil, nil
	}
	if missing = append(missing, t.MissingLevel(feature.Latest)...); len(missing) > 0 {
		return nil, errors.Errorf("the upgrade to feature level %d cannot be finished yet: %s. Upgrade them, or remove those that will not come back",
			feature.Latest, strings.Join(missing, "; "))
	}
	return &Save{Ops: []Op{finishedOp(feature.Latest)}, take: func(time.Time) { t.finished = feature.Latest }}, nil
}

// MissingLevel names the stores that do not know a level.
//
// A store that is marked as destroyed may still serve while it is being drained. It counts until its
// heartbeats have stopped.
func (t *Term) MissingLevel(level uint32) (missing []string) {
	for _, s := range t.Cluster.Stores() {
		silent := s.Silence(t.now.Now) > cluster.DisconnectedAfter
		switch {
		case s.Meta.State == metapb.StoreState_Tombstone, s.Meta.PhysicallyDestroyed && silent:
		case s.Self.Level < level:
			missing = append(missing, fmt.Sprintf("store %d at %s knows level %d", s.ID(), s.Meta.Address, s.Self.Level))
		}
	}
	return missing
}

// OldStores returns the stores that may still run a build below feature.Oldest. The term raises the cluster
// to that level, so the caller of Term must first make sure that none of them serves.
func (l *Loader) OldStores() (old []*metapb.Store) {
	for _, s := range l.picture.Stores() {
		if l.finished < feature.Oldest && s.Self.Level < feature.Oldest && s.Meta.State != metapb.StoreState_Tombstone {
			old = append(old, s.Meta)
		}
	}
	return old
}

// raiseLevel finishes the upgrade of an old cluster to feature.Oldest, because this build uses everything up
// to that level without asking.
func (l *Loader) raiseLevel() []Op {
	if l.picture.Meta() == nil || l.finished >= feature.Oldest {
		return nil
	}
	l.finished = feature.Oldest
	return []Op{finishedOp(l.finished)}
}

func finishedOp(level uint32) Op {
	return Op{finishedKey, strconv.AppendUint(nil, uint64(level), 10)}
}

// takeFinished rejects the durable data of a cluster whose upgrade was finished by newer builds, because its
// stores may use features that this build would handle wrongly.
func (l *Loader) takeFinished(value []byte) error {
	level, err := strconv.ParseUint(string(value), 10, 32)
	if err != nil {
		return err
	}
	l.finished = uint32(level)
	if l.finished > feature.Latest {
		return &OlderSchedulerError{Finished: l.finished}
	}
	return nil
}

// OlderSchedulerError means that the scheduler's build is too old to lead the cluster.
type OlderSchedulerError struct{ Finished uint32 }

func (e *OlderSchedulerError) Error() string {
	return fmt.Sprintf("this scheduler's build knows feature level %d, and the upgrade of the cluster to level %d is finished: start the scheduler with "+
		"a build of level %d or later", feature.Latest, e.Finished, e.Finished)
}
