package schedule

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// ExplainRegion explains the state of a region.
func (c *Coordinator) ExplainRegion(r *cluster.Region, now time.Time) api.RegionExplanation {
	e := api.RegionExplanation{Leader: r.LeaderStore(), Findings: []api.Finding{}}
	k := &ruleCheck{Coordinator: c, r: r, now: now, explainOnly: true}
	k.fit = placement.FitRegion(c.store, r, c.rules.For(r.Meta.StartKey), k.usable)
	lost := k.quorumFinding()
	e.Findings = append(e.Findings, lost...)
	for _, p := range r.Meta.Peers {
		e.Peers = append(e.Peers, k.explainPeer(p))
		for _, f := range k.peerFindings(p) {
			if len(lost) == 0 || !f.Since.IsZero() { // nothing is replaced while the region cannot have a leader
				if len(lost) > 0 {
					f.Do = ""
				}
				e.Findings = append(e.Findings, f)
			}
		}
	}
	if rec, ok := c.ctl.Of(r.ID()); ok {
		e.Findings = append(e.Findings, inFlight(rec))
	} else {
		e.Findings = append(e.Findings, c.lastAttempt(r.ID())...)
		e.Findings = append(e.Findings, k.ruleFindings()...)
	}
	if k.lacks() != nil {
		e.Places = k.places(k.lacks())
	}
	e.Findings = append(e.Findings, k.shapeFindings()...)
	e.Findings = append(e.Findings, k.leadFindings()...)
	wants := slices.ContainsFunc(e.Findings, func(f api.Finding) bool { return f.Level != api.Note })
	for _, f := range c.standstill(now) {
		if !wants { // a general stop does not affect a region that needs nothing
			f.Level = api.Note
		}
		e.Findings = append(e.Findings, f)
	}
	return e
}

func (k *ruleCheck) explainPeer(p *metapb.Peer) api.PeerExplanation {
	e := api.PeerExplanation{
		ID: p.Id, Store: p.StoreId, Role: p.Role.String(), State: "unknown", Pending: k.r.IsPending(p.Id),
		Down: time.Duration(k.r.DownSeconds(p.Id)) * time.Second,
	}
	if s := k.cl.Store(p.StoreId); s != nil {
		e.State, e.Heard, e.Address = s.State(k.now).String(), s.Heard, s.Meta.Address
	}
	return e
}

// quorumFinding returns a finding if so many voters are on silent stores that no majority is possible.
func (k *ruleCheck) quorumFinding() []api.Finding {
	ids, voters := k.r.LostQuorum(func(id uint64) bool {
		s := k.cl.Store(id)
		return s != nil && !s.Silent(k.now)
	})
	if voters == 0 {
		return nil
	}
	slices.Sort(ids)
	spare := cluster.Spare(voters)
	f := api.Finding{Level: api.Unavailable, Since: cluster.LostSince(ids, voters, k.store)}
	f.Text = fmt.Sprintf("It has lost its majority: of its %s %d are on stores that do not report, and %d must be there to lead it and to take writes",
		plural(voters, "replica"), len(ids), voters-spare)
	f.Do = fmt.Sprintf("`shoal ctl recover plan --lost-stores %s recover.json` shows what can be had back", numbers(ids, ","))
	back := slices.DeleteFunc(slices.Clone(ids), func(id uint64) bool {
		s := k.cl.Store(id)
		return s == nil || !s.MayComeBack()
	})
	if needed := len(ids) - spare; len(back) >= needed {
		f.Do = fmt.Sprintf("start %s of the stores %s again, with their data. If they are lost for good, %s",
			be(needed, "one", fmt.Sprint(needed)), numbers(back, ", "), f.Do)
	}
	return []api.Finding{f}
}

// peerFindings returns the problems of one peer.
func (k *ruleCheck) peerFindings(p *metapb.Peer) []api.Finding {
	s := k.cl.Store(p.StoreId)
	down := time.Duration(k.r.DownSeconds(p.Id)) * time.Second
	if s == nil {
		return []api.Finding{{Level: api.Risk, Text: fmt.Sprintf("Store %d has one of its replicas, and is not registered",
			p.StoreId)}}
	}
	switch state := s.State(k.now); {
	case state == cluster.Offline:
		return []api.Finding{{
			Level: api.Waits,
			Text:  fmt.Sprintf("Store %d is being drained: its replica is to move to another store", p.StoreId),
		}}
	case state == cluster.Disconnected || state == cluster.Down:
		return k.silent(p, s, state, down)
	case down > 0:
		return []api.Finding{{
			Level: api.Risk, Since: k.now.Add(-down),
			Text: fmt.Sprintf("The leader does not hear of the replica on store %d, although that store reports to the scheduler", p.StoreId),
			Do: fmt.Sprintf("look at the network between stores %d and %d, and at the log of store %d", k.r.LeaderStore(),
				p.StoreId, p.StoreId),
		}}
	case k.stuck(k.r, p.Id, k.now):
		return []api.Finding{{
			Level: api.Risk, Since: k.snapshots.waits[k.r.ID()][p.Id].since,
			Text: fmt.Sprintf("The replica on store %d does not receive a snapshot; another store is to have one in its place",
				p.StoreId),
			Do: fmt.Sprintf("look at the log of store %d and at the space on its disk", p.StoreId),
		}}
	case k.r.IsPending(p.Id):
		return []api.Finding{{
			Level: api.Waits,
			Text: fmt.Sprintf("The replica on store %d is not caught up yet; it is sent what it lacks, by log or by snapshot",
				p.StoreId),
		}}
	}
	return nil
}

// silent describes a peer whose store does not report, and what will happen to it.
func (k *ruleCheck) silent(p *metapb.Peer, s *cluster.Store, state cluster.State, down time.Duration) []api.Finding {
	f := api.Finding{
		Level: api.Risk, Since: s.Heard,
		Text: fmt.Sprintf("Store %d (%s), which has one of its replicas, is %s: it does not report", p.StoreId,
			s.Meta.Address, state),
		Do: fmt.Sprintf("start store %d again", p.StoreId),
	}
	if s.Heard.IsZero() {
		f.Since = s.Known
		f.Text += " to the scheduler that leads now"
	}
	next := api.Finding{Level: api.Risk}
	patience := time.Duration(k.cfg.MaxStoreDownTime)
	switch {
	case !k.cfg.EnableRemoveDownReplica:
		next.Text = fmt.Sprintf("The replica on store %d is not replaced: enable-remove-down-replica is false", p.StoreId)
		next.Do = "let it be replaced: `shoal ctl config set enable-remove-down-replica true`"
	case s.Replaced():
		next.Text = fmt.Sprintf("The replica on store %d is to be replaced: store %d has taken its address", p.StoreId,
			s.Self.ReplacedBy)
	case !k.usable(p):
		next.Text = fmt.Sprintf("The replica on store %d is to be replaced: it has been silent for longer than max-store-down-time (%s)", p.StoreId, patience)
	case down > 0:
		next.Until = k.now.Add(max(0, min(patience-down, patience-k.now.Sub(f.Since))))
		next.Text = fmt.Sprintf("The replica on store %d is waited for as long as max-store-down-time (%s) says; then it is replaced", p.StoreId, patience)
		f.Do += ". " + k.onceLost(p.StoreId)
	default:
		next.Text = fmt.Sprintf("The leader has not said yet that it misses the replica on store %d", p.StoreId)
	}
	return []api.Finding{f, next}
}

// onceLost returns the advice for the case that the data of a silent store is lost: only a store without a
// replica of the region can get one.
func (k *ruleCheck) onceLost(id uint64) string {
	spare := func(s *cluster.Store) bool { return s.State(k.now) == cluster.Up && k.r.OnStore(s.ID()) == nil }
	if slices.ContainsFunc(k.cl.Stores(), spare) {
		return "If it is lost, nothing need be done: its replicas are replaced"
	}
	return fmt.Sprintf("If its data is lost, start a store with an empty storage.data-dir, at the same address "+
		"or another, and give up the lost one: `shoal ctl store delete %d --force`", id)
}

// lacks returns the first rule with a missing peer, or nil.
func (k *ruleCheck) lacks() *placement.RuleFit {
	for i := range k.fit.Rules {
		if k.fit.Rules[i].Lacks() > 0 {
			return &k.fit.Rules[i]
		}
	}
	return nil
}

// places returns the stores that could have a rule's next peer, with the reasons of those that cannot.
func (k *ruleCheck) places(rf *placement.RuleFit) (list []api.Place) {
	victim, _ := k.victim()
	for _, s := range k.cl.Stores() {
		if s.Meta.State != metapb.StoreState_Tombstone && k.r.OnStore(s.ID()) == nil {
			list = append(list, api.Place{Store: s.ID(), Why: saysUnfit(k.unfit(rf, s, k.others(rf, victim)), rf, s)})
		}
	}
	return list
}

// ruleFindings returns the differences between the rules and the region.
func (k *ruleCheck) ruleFindings() (list []api.Finding) {
	since := func(text string) time.Time {
		if r, ok := k.Reason(k.r.ID()); ok && r.Text == text {
			return r.Since
		}
		return time.Time{}
	}
	if rf := k.lacks(); rf != nil {
		victim, _ := k.victim()
		why, _ := k.fillWaits(rf, victim)
		noted := why
		if why == "" {
			if to, reason, _ := k.replacement(rf, victim); to == nil {
				why, noted = "no store can take another: "+reason, nowhere(rf, reason)
			}
		}
		f := api.Finding{
			Level: api.Risk, Since: since(noted), Do: remedy(why),
			Text: fmt.Sprintf("Rule %s asks for %s%s, and %d can be counted on", rf.Rule.Name(),
				plural(rf.Rule.Count, string(rf.Rule.Role)), constrained(rf.Rule), len(rf.Peers)),
		}
		if why == "" {
			f.Text += "; another replica is about to be made"
		} else {
			f.Text += ": " + why
		}
		return append(list, f)
	}
	if r, ok := k.Reason(k.r.ID()); ok {
		return append(list, api.Finding{
			Level: api.Waits, Since: r.Since, Text: fmt.Sprintf("%s waits: %s", upper(r.Who), r.Text),
			Do: remedy(r.Text),
		})
	}
	return nil
}

// constrained describes a rule's constraints on stores.
func constrained(r *placement.Rule) string {
	var parts []string
	for _, c := range r.LabelConstraints {
		parts = append(parts, strings.TrimSpace(fmt.Sprintf("%s %s %s", c.Key, c.Op, strings.Join(c.Values, "|"))))
	}
	text := ""
	if len(parts) > 0 {
		text = " on stores with " + strings.Join(parts, ", ")
	}
	if r.IsolationLevel != "" {
		text += " each in another " + r.IsolationLevel
	}
	return text
}

func upper(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// lastAttempt returns a finding if the region's latest operator failed.
func (c *Coordinator) lastAttempt(region uint64) []api.Finding {
	for _, rec := range c.ctl.History(0) {
		if rec.Region != region {
			continue
		}
		if rec.Status == operator.Success {
			return nil
		}
		return []api.Finding{{
			Level: api.Note, Since: rec.Finished,
			Text: fmt.Sprintf("The latest change of it, %s (%s), ended with %s: %s", rec.Desc, rec.Brief, rec.Status, rec.Why),
		}}
	}
	return nil
}

// shapeFindings returns the findings about joint configurations, boundaries and merges.
func (k *ruleCheck) shapeFindings() (list []api.Finding) {
	if k.r.InJoint() && !k.ctl.Has(k.r.ID()) {
		list = append(list, api.Finding{
			Level: api.Waits,
			Text:  "It is in a joint state: the change of several of its peers is not over. It is left as soon as its leader reports",
		})
	}
	if keys := k.divisions(k.r.Meta.StartKey, k.r.Meta.EndKey); len(keys) > 0 {
		list = append(list, api.Finding{
			Level: api.Waits,
			Text: fmt.Sprintf("Different placement rules hold for parts of it, or the parts are of different keyspaces: it is to be split at %s",
				plural(len(keys), "key")),
		})
	}
	if err := k.boundary(k.r.Meta.StartKey); err != nil {
		list = append(list, api.Finding{
			Level: api.Waits,
			Text:  fmt.Sprintf("It begins where no region may begin, and is to be merged with the one before it: %s", err),
		})
	}
	if text, until := k.staysSmall(); text != "" {
		list = append(list, api.Finding{
			Level: api.Note, Until: until,
			Text: fmt.Sprintf("It is small (%d MiB, about %d keys), and is not merged with a neighbour: %s", k.r.Load.Size>>20,
				k.r.Load.Keys, text),
		})
	}
	return list
}

// staysSmall returns the reason why a small region is not merged, and until when if that is known. The reason
// is empty if the region is large, is the only one, or is about to be merged.
func (k *ruleCheck) staysSmall() (why string, until time.Time) {
	interval := time.Duration(k.cfg.SplitMergeInterval)
	if !k.small(k.r) || k.cl.RegionCount() < 2 || k.ctl.Has(k.r.ID()) || k.r.Leader == nil {
		return "", until
	}
	at, split := k.split[k.r.ID()]
	switch {
	case k.cfg.MaxMergeRegionSize == 0:
		return "max-merge-region-size is 0", until
	case k.cfg.MergeScheduleLimit == 0:
		return "merge-schedule-limit is 0", until
	case k.now.Sub(k.born) < interval:
		return fmt.Sprintf("the scheduler has not led for split-merge-interval (%s) yet", interval), k.born.Add(interval)
	case k.needsItsBoundaries(k.r):
		return "its load could make a store short of CPU", until
	case split && k.now.Sub(at) < interval:
		return fmt.Sprintf("it was split off less than split-merge-interval (%s) ago", interval), at.Add(interval)
	case !k.settled(k.r):
		return "it is not well itself", until
	case k.ctl.Room(operator.MergeRegions) < 2:
		return "as many merges are under way as may be (merge-schedule-limit)", until
	}
	var whys []string
	for _, n := range []*cluster.Region{k.cl.RegionAfter(k.r), k.cl.RegionBefore(k.r.Meta.StartKey)} {
		if n == nil {
			continue
		}
		at, split := k.split[n.ID()]
		switch {
		case split && k.now.Sub(at) < interval:
			whys = append(whys, fmt.Sprintf("region %d was split less than split-merge-interval (%s) ago", n.ID(), interval))
		case !k.settled(n):
			whys = append(whys, fmt.Sprintf("region %d is not well, or being changed", n.ID()))
		case !k.fits(k.r, n):
			whys = append(whys, fmt.Sprintf("with region %d it would be too large, or other placement rules hold there", n.ID()))
		case busy(k.r, n) || k.needsItsBoundaries(n):
			whys = append(whys, fmt.Sprintf("it and region %d have much traffic", n.ID()))
		default:
			return "", until
		}
	}
	return strings.Join(whys, "; "), until
}

// leadFindings returns the findings about the leader.
func (k *ruleCheck) leadFindings() []api.Finding {
	lead := k.r.LeaderStore()
	if lead == 0 {
		return []api.Finding{{
			Level: api.Waits, Since: k.born,
			Text: "No leader has reported it since this scheduler leads; what is known of it is what the scheduler before had written down",
		}}
	}
	why := k.sheds(lead)
	if why == Open {
		return nil
	}
	f := api.Finding{Level: api.Waits, Text: fmt.Sprintf("Store %d leads it and is not to: %s", lead, why.says(k.cl.Store(lead)))}
	var others []string
	able := map[uint64]bool{}
	for _, p := range k.canLead(k.r) {
		able[p.StoreId] = true
	}
	for _, p := range k.r.Meta.Peers {
		s := k.cl.Store(p.StoreId)
		switch {
		case p.StoreId == lead || s == nil:
		case !able[p.StoreId]:
			others = append(others, fmt.Sprintf("store %d: its replica is down, not caught up, or does not vote", p.StoreId))
		default:
			if why := k.mayLead(s, k.now).says(s); why != "" {
				others = append(others, fmt.Sprintf("store %d: %s", p.StoreId, why))
			} else {
				f.Text += fmt.Sprintf(". Store %d can take the lead", p.StoreId)
				if k.ctl.Room(operator.Leader) <= 0 {
					f.Text += ", but as many leaders are being moved as may be (leader-schedule-limit)"
					f.Do = "let more leaders move at once: `shoal ctl config set leader-schedule-limit 4`"
				}
				return []api.Finding{f}
			}
		}
	}
	f.Text += ". No other can take the lead: " + strings.Join(others, "; ")
	f.Do = "let another store of the region lead: `shoal ctl balancer show` names those that are kept from it"
	return []api.Finding{f}
}
