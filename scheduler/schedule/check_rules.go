package schedule

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// The checks of one region against the placement rules, the most urgent first: a missing peer, a wrong role,
// an extra peer, a better place. A peer does not count if it is lost, if its store is being drained, or if it
// does not receive its data (stuck.go). The scheduler replaces such a peer, and adds the new one first (P8).

const ruleChecker = "rule-checker"

// checkJoint ends a joint configuration that the region has not left by itself.
func (c *Coordinator) checkJoint(r *cluster.Region) *operator.Operator {
	if !r.InJoint() {
		return nil
	}
	return operator.New("leave-joint-state", "leave joint state", operator.Replica, operator.High, r,
		operator.LeaveJoint{})
}

// checkBoundary splits a region to which several sets of rules apply, or which has keys of several keyspaces.
func (c *Coordinator) checkBoundary(r *cluster.Region) *operator.Operator {
	keys := slices.DeleteFunc(slices.Clone(c.divisions(r.Meta.StartKey, r.Meta.EndKey)),
		func(key []byte) bool { return c.boundary(key) != nil }) // an earlier release may have accepted such a rule
	if len(keys) == 0 {
		return nil
	}
	step := operator.Split{Start: r.Meta.StartKey, End: r.Meta.EndKey, Keys: keys}
	return operator.New("rule-split-region", fmt.Sprintf("split: region %d by rules", r.ID()), operator.SplitRegions,
		operator.High, r, step)
}

// ruleCheck is the check of one region.
type ruleCheck struct {
	*Coordinator
	r   *cluster.Region
	now time.Time
	fit *placement.Fit
	// explainOnly is true if the check only serves an explanation; the counters then stay unchanged.
	explainOnly bool
	// fallback is the best of the stores that choose has rejected only because they recently failed to receive
	// snapshots.
	fallback *cluster.Store
}

func (c *Coordinator) checkRules(r *cluster.Region, now time.Time) *operator.Operator {
	rules := c.rules.For(r.Meta.StartKey)
	if c.plainlyHealthy(r, rules, now) {
		c.reasons.clear(r.ID())
		return nil
	}
	k := &ruleCheck{Coordinator: c, r: r, now: now}
	k.fit = placement.FitRegion(c.store, r, rules, k.usable)
	for i := range k.fit.Rules {
		if rf := &k.fit.Rules[i]; rf.Lacks() > 0 {
			return k.fill(rf)
		}
	}
	waits := false
	for i := range k.fit.Rules {
		if rf := &k.fit.Rules[i]; len(rf.Wrong) > 0 {
			if op := k.correct(rf); op != nil {
				return op
			}
			waits = true
		}
	}
	if len(k.fit.Orphans) > 0 {
		return k.removeOrphan()
	}
	if op := k.spread(); op != nil || waits {
		return op
	}
	c.reasons.clear(r.ID())
	return nil
}

// plainlyHealthy is a fast check that nearly always succeeds: the rules require only a number of voters, and
// the region has them, each on a healthy store.
func (c *Coordinator) plainlyHealthy(r *cluster.Region, rules []*placement.Rule, now time.Time) bool {
	if len(rules) != 1 || len(r.Meta.Peers) != rules[0].Count || len(r.Down) > 0 || len(r.Pending) > 0 ||
		rules[0].Role != placement.Voter ||
		len(rules[0].LabelConstraints) > 0 || len(rules[0].LocationLabels) > 0 || rules[0].IsolationLevel != "" {
		return false
	}
	for _, p := range r.Meta.Peers {
		s := c.cl.Store(p.StoreId)
		if p.Role != metapb.PeerRole_Voter || s == nil || s.Meta.State != metapb.StoreState_Up || len(s.Meta.Labels) > 0 {
			return false
		}
	}
	return true
}

// usable reports whether a peer counts: its store is neither lost nor being drained, and the peer has its
// data or will receive it soon.
func (k *ruleCheck) usable(p *metapb.Peer) bool { return k.unusable(p) == "" }

func (k *ruleCheck) unusable(p *metapb.Peer) string {
	s := k.cl.Store(p.StoreId)
	if s == nil {
		return "unknown"
	}
	switch state := s.State(k.now); {
	case state == cluster.Offline || state == cluster.Tombstone:
		if k.cfg.EnableReplaceOfflineReplica {
			return "offline"
		}
	case k.cfg.EnableRemoveDownReplica && k.lost(p, state):
		return "down"
	case k.cfg.EnableRemoveDownReplica && k.stuck(k.r, p.Id, k.now):
		return "stuck"
	}
	return ""
}

// lost reports whether a peer will not come back. Its leader must not have heard from it for the time after
// which a store counts as down, whatever the scheduler knows of that store. The leader continues to count
// while the scheduler fails over, so a failover does not delay the repair. A new leader, for instance that of
// a new region, cannot have counted for so long. But it knows which peers have never answered it, and for
// these the scheduler's own count is enough.
func (k *ruleCheck) lost(p *metapb.Peer, state cluster.State) bool {
	down := time.Duration(k.r.DownSeconds(p.Id)) * time.Second
	if down == 0 && (!k.r.IsPending(p.Id) || state == cluster.Up) || !k.Prepared(k.now) {
		return false
	}
	return state == cluster.Down || down >= time.Duration(k.cfg.MaxStoreDownTime)
}

// targets returns the region's peers, except without, in the roles that the rules require.
func (k *ruleCheck) targets(without *metapb.Peer) []operator.Target {
	roles := make(map[uint64]metapb.PeerRole)
	for _, rf := range k.fit.Rules {
		role := metapb.PeerRole_Voter
		if rf.Rule.Role == placement.Learner {
			role = metapb.PeerRole_Learner
		}
		for _, p := range rf.Peers {
			if role == metapb.PeerRole_Voter && p.Role == metapb.PeerRole_Learner && k.r.IsPending(p.Id) {
				continue // becomes a voter when it has caught up
			}
			roles[p.StoreId] = role
		}
	}
	var list []operator.Target
	for _, t := range present(k.r) {
		if without != nil && t.Store == without.StoreId {
			continue
		}
		if role, ok := roles[t.Store]; ok {
			t.Role = role
		}
		list = append(list, t)
	}
	return list
}

// build creates an operator for the targets, or records why that is impossible.
func (k *ruleCheck) build(desc, brief string, targets []operator.Target, lead uint64) *operator.Operator {
	opts := k.options()
	opts.Lead = lead
	steps, err := operator.Build(k.r, targets, opts)
	if err != nil {
		k.reasons.note(k.r.ID(), desc, err.Error(), k.now)
		return nil
	}
	if len(steps) == 0 {
		return nil
	}
	return operator.New(desc, brief, operator.Replica, operator.High, k.r, steps...)
}

// fill adds a peer that a rule requires. If there is a peer that does not count, the new one replaces it.
func (k *ruleCheck) fill(rf *placement.RuleFit) *operator.Operator {
	victim, why := k.victim()
	desc := "add-rule-peer"
	if victim != nil {
		desc = "replace-rule-" + why + "-peer"
	}
	waits, limited := k.fillWaits(rf, victim)
	if limited {
		k.ctl.HeldBack(desc)
		k.choices.source(ruleChecker, RemoveLimit, victim.StoreId)
	}
	if waits == noRoomForRepair {
		k.weakest.note(k.r.ID(), k.tolerance())
	}
	if waits != "" {
		k.reasons.note(k.r.ID(), ruleChecker, waits, k.now)
		return nil
	}
	to, reason, limited := k.replacement(rf, victim)
	if to == nil {
		if limited {
			k.ctl.HeldBack(desc)
			k.weakest.note(k.r.ID(), k.tolerance())
		}
		k.reasons.note(k.r.ID(), ruleChecker, nowhere(rf, reason), k.now)
		return nil
	}
	if p := k.stuckLearner(); p != nil { // first, because otherwise each attempt would leave another stuck peer
		rest := slices.DeleteFunc(present(k.r), func(t operator.Target) bool { return t.Store == p.StoreId })
		return k.build("remove-stuck-peer", fmt.Sprintf("rm peer: store [%d]", p.StoreId), rest, 0)
	}
	if !k.ctl.MayRepair(k.r, k.now) {
		k.weakest.note(k.r.ID(), k.tolerance())
		k.reasons.note(k.r.ID(), ruleChecker, "repairs begin one after another, so that they disturb clients less", k.now)
		return nil
	}
	k.reasons.clear(k.r.ID()) // the region is not checked again while its copy runs
	role := metapb.PeerRole_Voter
	if rf.Rule.Role == placement.Learner {
		role = metapb.PeerRole_Learner
	}
	targets := append(k.targets(victim), operator.Target{Store: to.ID(), Role: role})
	if victim == nil {
		return k.build(desc, fmt.Sprintf("add peer: store [%d]", to.ID()), targets, 0)
	}
	return k.build(desc, fmt.Sprintf("mv peer: store [%d] to [%d]", victim.StoreId, to.ID()), targets, 0)
}

func nowhere(rf *placement.RuleFit, reason string) string {
	return fmt.Sprintf("rule %s lacks %d peers, and no store can take one: %s", rf.Rule.Name(), rf.Lacks(), reason)
}

const noRoomForRepair = "as many replicas are being made as may be (replica-schedule-limit)"

// fillWaits returns the reason why a rule cannot get its missing peer now; empty if it can. limited is true
// if the reason is a store's limit.
func (k *ruleCheck) fillWaits(rf *placement.RuleFit, victim *metapb.Peer) (why string, limited bool) {
	for _, p := range k.r.Pending {
		if q := k.r.Peer(p.Id); q != nil && k.usable(q) { // one replacement at a time
			return fmt.Sprintf("rule %s lacks %d peers; peer %d on store %d is not caught up yet", rf.Rule.Name(), rf.Lacks(),
				q.Id, q.StoreId), false
		}
	}
	switch {
	case victim == nil && !k.cfg.EnableMakeUpReplica:
		return "a replica is missing, and enable-make-up-replica is false", false
	case victim != nil && !k.Prepared(k.now):
		return "the scheduler waits for the first reports of most regions", false
	case k.tolerance() < 0: // the operator could not end, and would keep another one from running
		return "too few of its voters report to form a majority", false
	case k.ctl.Room(operator.Replica) <= 0: // before an id is allocated
		return noRoomForRepair, false
	case k.weakest.precede(k.tolerance()):
		return "regions that tolerate fewer failures are repaired first", false
	case victim != nil && !k.ctl.MayRemove(victim.StoreId, k.r, k.now):
		return fmt.Sprintf("store %d: %s", victim.StoreId, RemoveLimit.says(nil)), true
	}
	return "", false
}

// victim returns the peer to replace; a lost one comes first.
func (k *ruleCheck) victim() (p *metapb.Peer, why string) {
	for _, want := range []string{"down", "unknown", "offline", "stuck", ""} {
		for _, p := range k.fit.Orphans {
			if k.unusable(p) == want {
				if want == "" {
					want = "unfit"
				}
				return p, want
			}
		}
	}
	return nil, ""
}

// stuckLearner returns a peer that has never had the region's data and does not receive it, or nil.
func (k *ruleCheck) stuckLearner() *metapb.Peer {
	for _, p := range k.r.Meta.Peers {
		if p.Role == metapb.PeerRole_Learner && k.unusable(p) == "stuck" {
			return p
		}
	}
	return nil
}

// replacement returns the store for a peer that a rule requires. Without a good store it takes the fallback,
// unless a learner of the region is already stuck on another store: moving that one to a store with the same
// problem would gain nothing.
func (k *ruleCheck) replacement(rf *placement.RuleFit, without *metapb.Peer) (to *cluster.Store, reason string,
	limited bool,
) {
	to, reason, limited = k.choose(rf, without)
	if to == nil && k.fallback != nil && k.stuckLearner() == nil {
		return k.fallback, "", limited
	}
	return to, reason, limited
}

// choose returns the store for a rule's next peer: as far as possible from the rule's other peers, and among
// equally distant ones the emptiest. Without such a store it returns the reason; limited is true if only a
// store's limit prevents it.
func (k *ruleCheck) choose(rf *placement.RuleFit, without *metapb.Peer) (best *cluster.Store, reason string,
	limited bool,
) {
	others := k.others(rf, without)
	k.fallback = nil
	var reasons []string
	var far, score float64
	for _, s := range k.cl.Stores() {
		if s.Meta.State == metapb.StoreState_Tombstone || k.r.OnStore(s.ID()) != nil {
			continue
		}
		if b := k.unfit(rf, s, others); b != Open {
			reasons = append(reasons, fmt.Sprintf("store %d: %s", s.ID(), saysUnfit(b, rf, s)))
			if limited = limited || b == AddLimit; !k.explainOnly {
				k.choices.target(ruleChecker, b, s.ID())
			}
			if b == SnapshotsStuck && (k.fallback == nil || k.regionScore(s, 0) < k.regionScore(k.fallback, 0)) {
				k.fallback = s
			}
			continue
		}
		distance, full := placement.Distance(rf.Rule.Locations(), s, others), k.regionScore(s, 0)
		if best == nil || distance > far || (distance == far && full < score) {
			best, far, score = s, distance, full
		}
	}
	if len(reasons) == 0 {
		return best, "every store holds one already", false
	}
	return best, strings.Join(reasons, "; "), limited
}

// others returns the stores of a rule's peers, except without.
func (k *ruleCheck) others(rf *placement.RuleFit, without *metapb.Peer) (list []*cluster.Store) {
	for _, p := range rf.Peers {
		if without == nil || p.Id != without.Id {
			list = append(list, k.cl.Store(p.StoreId))
		}
	}
	return list
}

// unfit returns the reason why a store cannot have a rule's next peer beside the others.
func (k *ruleCheck) unfit(rf *placement.RuleFit, s *cluster.Store, others []*cluster.Store) Filter {
	b := k.mayTake(s, k.r, k.now)
	switch {
	case !rf.Rule.Admits(s):
		return Constraints
	case (b == Open || b == SnapshotsStuck) && !placement.Isolated(rf.Rule.Locations(), rf.Rule.IsolationLevel, s,
		others):
		return Isolation
	}
	return b
}

// saysUnfit returns the text for such a reason.
func saysUnfit(b Filter, rf *placement.RuleFit, s *cluster.Store) string {
	text := b.says(s)
	if b == Isolation {
		text += " (isolation-level " + rf.Rule.IsolationLevel + ")"
	}
	return text
}

// correct gives a peer the role that its rule requires.
func (k *ruleCheck) correct(rf *placement.RuleFit) *operator.Operator {
	for _, p := range rf.Wrong {
		switch {
		case k.r.IsPending(p.Id):
			k.reasons.note(k.r.ID(), ruleChecker, fmt.Sprintf("peer %d on store %d is not caught up yet", p.Id, p.StoreId),
				k.now)
		case p.Role == metapb.PeerRole_Learner && (k.r.DownSeconds(p.Id) > 0 || !k.isUp(p.StoreId)):
			// As a learner it does not count for a majority, but as a voter it would make the majority larger (P8).
			k.reasons.note(k.r.ID(), ruleChecker, fmt.Sprintf("peer %d on store %d shall vote, and is not heard of", p.Id,
				p.StoreId), k.now)
		case p.Role == metapb.PeerRole_Learner:
			return k.promote(p)
		case rf.Rule.Role == placement.Leader:
			return transfer("fix-leader-role", operator.High, operator.Replica, k.r, p.StoreId)
		case rf.Rule.Role == placement.Follower:
			if to := k.otherLeader(p); to != 0 {
				return transfer("fix-follower-role", operator.High, operator.Replica, k.r, to)
			}
			k.reasons.note(k.r.ID(), ruleChecker, fmt.Sprintf("peer %d on store %d must follow, and no other peer can lead", p.Id,
				p.StoreId), k.now)
		}
	}
	return nil
}

// promote makes a learner a voter. If there is a voter that does not count, the learner replaces it in one
// change. If both were voters in between, the region could tolerate one failure less.
func (k *ruleCheck) promote(p *metapb.Peer) *operator.Operator {
	if victim, why := k.victim(); victim != nil && why != "unfit" && k.Prepared(k.now) {
		return k.build("replace-rule-"+why+"-peer", fmt.Sprintf("mv peer: store [%d] to [%d]", victim.StoreId, p.StoreId),
			k.targets(victim), 0)
	}
	return k.build("promote-peer", fmt.Sprintf("promote peer: store [%d]", p.StoreId), k.targets(nil), 0)
}

func (k *ruleCheck) isUp(store uint64) bool {
	s := k.cl.Store(store)
	return s != nil && s.State(k.now) == cluster.Up
}

func (k *ruleCheck) otherLeader(but *metapb.Peer) uint64 {
	var stores []uint64
	for _, p := range k.canLead(k.r) {
		if p.Id != but.Id {
			stores = append(stores, p.StoreId)
		}
	}
	return k.bestLeader(stores)
}

// removeOrphan removes a peer that no rule requires, if all required peers are healthy.
func (k *ruleCheck) removeOrphan() *operator.Operator {
	for _, rf := range k.fit.Rules {
		for _, p := range rf.Peers {
			if k.r.IsPending(p.Id) || k.r.DownSeconds(p.Id) > 0 {
				k.reasons.note(k.r.ID(), ruleChecker, fmt.Sprintf("it has a peer too many, and peer %d on store %d is not well",
					p.Id, p.StoreId), k.now)
				return nil
			}
		}
	}
	switch p, why := k.victim(); {
	case !k.Prepared(k.now):
		k.reasons.note(k.r.ID(), ruleChecker, "the scheduler waits for the first reports of most regions", k.now)
	case why == "unfit" && !k.cfg.EnableRemoveExtraReplica:
		k.reasons.note(k.r.ID(), ruleChecker, "it has a peer too many, and enable-remove-extra-replica is false", k.now)
	default:
		return k.build("remove-orphan-peer", fmt.Sprintf("rm peer: store [%d]", p.StoreId), k.targets(p), 0)
	}
	return nil
}

// spread moves a peer to a store that is farther from the other peers of its rule.
func (k *ruleCheck) spread() *operator.Operator {
	if k.ctl.Room(operator.Replica) <= 0 || !k.cfg.EnableLocationReplacement || !k.Prepared(k.now) || len(k.r.Down) > 0 ||
		len(k.r.Pending) > 0 {
		return nil
	}
	for i := range k.fit.Rules {
		rf := &k.fit.Rules[i]
		labels := rf.Rule.Locations()
		labelled := func(p *metapb.Peer) bool { return len(k.cl.Store(p.StoreId).Meta.Labels) > 0 }
		if len(rf.Peers) < 2 || len(rf.Rule.LocationLabels) == 0 && !slices.ContainsFunc(rf.Peers, labelled) {
			continue
		}
		var from *metapb.Peer
		var to *cluster.Store
		gain := 0.0
		for _, p := range rf.Peers {
			if placement.Isolated(labels, labels[0], k.cl.Store(p.StoreId), k.others(rf, p)) {
				continue // no store is farther away, so the patrol need not examine them all
			}
			s, _, _ := k.choose(rf, p)
			if s == nil {
				continue
			}
			if g := k.distance(rf, p, s) - k.distance(rf, p, k.cl.Store(p.StoreId)); g > gain {
				from, to, gain = p, s, g
			}
		}
		if from != nil {
			op, err := k.move("move-to-better-location", operator.Replica, operator.Medium, k.r, from.StoreId, to.ID())
			if err == nil {
				return op
			}
			k.reasons.note(k.r.ID(), ruleChecker, err.Error(), k.now)
		}
	}
	return nil
}

// distance returns how far a store would be from the peers of a rule, except one.
func (k *ruleCheck) distance(rf *placement.RuleFit, but *metapb.Peer, s *cluster.Store) float64 {
	return placement.Distance(rf.Rule.Locations(), s, k.others(rf, but))
}
