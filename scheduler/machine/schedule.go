package machine

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// The durable keys of an administrator's settings for scheduling, one per setting.
const (
	schedulePrefix  = "schedule/"
	configKey       = schedulePrefix + "config"
	rulePrefix      = schedulePrefix + "rule/"
	groupPrefix     = schedulePrefix + "group/"
	schedulerPrefix = schedulePrefix + "scheduler/"
	tuningPrefix    = schedulePrefix + "store/"
	// noDefaultRuleKey exists if the default rule was removed. Earlier releases ignore it, and keep the rule.
	noDefaultRuleKey = schedulePrefix + "no-default-rule"
)

// settings are the administrator's settings, as in durable data.
type settings struct {
	config schedule.Config
	// configSaved is set if configKey exists. inherited is the content of inheritedKey.
	configSaved bool
	inherited   map[string]string
	rules       map[string]*placement.Rule // by group/id
	groups      map[string]placement.Group
	schedulers  map[string]schedule.BalancerConfig
	tunings     map[uint64]cluster.Tuning
}

func newSettings(base schedule.Config) settings {
	return settings{
		config: base, rules: make(map[string]*placement.Rule), groups: make(map[string]placement.Group),
		schedulers: make(map[string]schedule.BalancerConfig), tunings: make(map[uint64]cluster.Tuning),
	}
}

func (s *settings) load(key string, value []byte) error {
	switch {
	case key == configKey:
		cfg, err := schedule.ParseConfig(value)
		if err == nil {
			s.config, s.configSaved = cfg, true
		}
		return err
	case key == inheritedKey:
		return json.Unmarshal(value, &s.inherited)
	case key == noDefaultRuleKey:
		s.config.NoDefaultRule = true
	case strings.HasPrefix(key, rulePrefix):
		r := new(placement.Rule)
		if err := json.Unmarshal(value, r); err != nil {
			return err
		}
		s.rules[r.Name()] = r
	case strings.HasPrefix(key, groupPrefix):
		var g placement.Group
		if err := json.Unmarshal(value, &g); err != nil {
			return err
		}
		s.groups[g.ID] = g
	case strings.HasPrefix(key, schedulerPrefix):
		var c schedule.BalancerConfig
		if err := json.Unmarshal(value, &c); err != nil {
			return err
		}
		s.schedulers[c.Name] = c
	case strings.HasPrefix(key, tuningPrefix):
		var t storeTuning
		if err := json.Unmarshal(value, &t); err != nil {
			return err
		}
		s.tunings[t.Store] = t.Tuning
	}
	return nil
}

type storeTuning struct {
	Store uint64 `json:"store"`
	cluster.Tuning
}

func (s *settings) ruleList() []*placement.Rule {
	var list []*placement.Rule
	for _, name := range slices.Sorted(maps.Keys(s.rules)) {
		list = append(list, s.rules[name])
	}
	return list
}

func (s *settings) groupList() []placement.Group {
	var list []placement.Group
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		list = append(list, s.groups[id])
	}
	return list
}

// begin creates the coordinator with the settings.
func (t *Term) begin(cfg *Config, now time.Time) error {
	// Since the default rule was removed, a leader of an earlier release may have removed the rules that replace
	// it. Then the default rule applies, as it did under that leader.
	t.settings.config.NoDefaultRule, _ = t.settings.dropsDefault(false)
	t.Schedule = schedule.New(t.Cluster, schedule.Options{
		NewID: t.newID, Seed: cfg.Seed, Now: now,
		SnapshotPatience: cfg.SnapshotPatience, CheckBoundary: t.checkBoundary,
		Divided: t.divisions,
	})
	for _, name := range slices.Sorted(maps.Keys(t.settings.schedulers)) {
		if err := t.Schedule.SetBalancer(t.settings.schedulers[name], now); err != nil {
			return err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(t.settings.tunings)) {
		t.Cluster.TuneStore(id, t.settings.tunings[id])
	}
	return t.Schedule.Configure(t.settings.config, t.settings.ruleList(), t.settings.groupList())
}

// SetConfig changes configuration items by name. It returns an error for invalid values.
func (t *Term) SetConfig(values map[string]string) (*Save, error) {
	cfg, err := t.settings.config.With(values)
	if err != nil {
		return nil, err
	}
	if labels, set := values["location-labels"]; set && labels == "" && t.settings.config.IsolationLevel != "" &&
		cfg.IsolationLevel != "" {
		return nil, errors.Errorf("isolation-level %s needs location-labels: clear isolation-level first", cfg.IsolationLevel)
	}
	if !reflect.DeepEqual(cfg.Replication, t.settings.config.Replication) {
		switch {
		case t.settings.rules[defaultRule] != nil:
			return nil, errors.Errorf("rule %s was set and holds in place of max-replicas, location-labels and isolation-level: change or delete that rule", defaultRule)
		case cfg.NoDefaultRule:
			return nil, errors.Errorf("rule %s was removed, and max-replicas, location-labels and isolation-level with it: change the placement rules", defaultRule)
		}
	}
	if _, err := schedule.CheckConfig(cfg, t.settings.ruleList(), t.settings.groupList()); err != nil {
		return nil, err
	}
	inherited := maps.Clone(t.settings.inherited)
	for name := range values { // order-free: only deletes
		delete(inherited, name)
	}
	return &Save{
		Ops: []Op{{configKey, mustJSON(cfg)}, {inheritedKey, mustJSON(inherited)}},
		take: func(time.Time) {
			t.settings.config, t.settings.inherited = cfg, inherited
			t.reconfigure()
			t.note(Event{Kind: SettingsChanged, Text: "the configuration was changed", Detail: itemList(values)})
		},
	}, nil
}

// itemList formats items in the order of their names.
func itemList(values map[string]string) string {
	var items []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		items = append(items, name+" = "+values[name])
	}
	return strings.Join(items, ", ")
}

// reconfigure applies checked settings.
func (t *Term) reconfigure() {
	if err := t.Schedule.Configure(t.settings.config, t.settings.ruleList(), t.settings.groupList()); err != nil {
		panic("settings that were checked are wrong: " + err.Error())
	}
}

// IsSet reports whether a rule, named group/id, was set; the default rule exists without being set.
func (t *Term) IsSet(rule string) bool { return t.settings.rules[rule] != nil }

// defaultRule is the name of the rule that exists without being set.
const defaultRule = placement.DefaultGroup + "/" + placement.DefaultID

// Rules is an atomic change of placement rules.
type Rules struct {
	Set    []*placement.Rule
	Groups []placement.Group
	// Drop contains the rules to remove as group/id, DropGroups the groups.
	Drop, DropGroups []string
	// DropDefault removes the default rule, although it was not set. The rule remains, or comes back later, if
	// no other rule places voters.
	DropDefault bool
}

// SetRules changes placement rules. It returns an error if a rule, or all rules together, would be invalid.
func (t *Term) SetRules(change Rules) (*Save, error) {
	next := t.settings
	next.rules, next.groups = maps.Clone(next.rules), maps.Clone(next.groups)
	if err := checkRuleBoundaries(t.data, change.Set); err != nil {
		return nil, err
	}
	values := make(map[string][]byte) // by key, so that a rule that is dropped and set again is written once
	for _, name := range change.Drop {
		if next.rules[name] == nil {
			return nil, errors.Errorf("rule %s not found", name)
		}
		delete(next.rules, name)
		values[rulePrefix+name] = nil
	}
	for _, id := range change.DropGroups {
		delete(next.groups, id)
		values[groupPrefix+id] = nil
	}
	for _, r := range change.Set {
		if err := r.Check(); err != nil {
			return nil, err
		}
		if reflect.DeepEqual(r, next.config.DefaultRule()) { // programs write back what they were shown
			delete(next.rules, defaultRule)
			values[rulePrefix+defaultRule], next.config.NoDefaultRule, change.DropDefault = nil, false, false
			continue
		}
		next.rules[r.Name()] = r
		values[rulePrefix+r.Name()] = mustJSON(r)
	}
	for _, g := range change.Groups {
		next.groups[g.ID] = g
		values[groupPrefix+g.ID] = mustJSON(g)
	}
	without, err := next.dropsDefault(change.DropDefault)
	if err != nil {
		return nil, err
	}
	if without != t.settings.config.NoDefaultRule {
		next.config.NoDefaultRule = without
		values[noDefaultRuleKey] = map[bool][]byte{true: []byte("true")}[without]
	}
	if _, err := schedule.CheckConfig(next.config, next.ruleList(), next.groupList()); err != nil || len(values) == 0 {
		return nil, err
	}
	var ops []Op
	for _, key := range slices.Sorted(maps.Keys(values)) {
		ops = append(ops, Op{key, values[key]})
	}
	return &Save{Ops: ops, take: func(time.Time) {
		t.settings.rules, t.settings.groups = next.rules, next.groups
		t.settings.config.NoDefaultRule = next.config.NoDefaultRule
		t.reconfigure()
		t.note(Event{Kind: SettingsChanged, Text: "placement rules were changed"})
	}}, nil
}

// dropsDefault reports whether the default rule no longer applies: an administrator has removed it, now or
// earlier, and other rules replace it. These must cover every key: the default rule cannot fill a gap,
// because it would add its replicas to all other keys.
func (s *settings) dropsDefault(now bool) (bool, error) {
	if s.rules[defaultRule] != nil || !now && !s.config.NoDefaultRule {
		return false, nil
	}
	without := s.config
	without.NoDefaultRule = true
	_, err := schedule.CheckConfig(without, s.ruleList(), s.groupList())
	if err == nil {
		return true, nil
	}
	for _, r := range s.rules { // order-free: whether there is one
		if r.Role == placement.Voter || r.Role == placement.Leader {
			return false, errors.Annotatef(err, "rule %s does not hold beside these rules: set it, or rules for all keys", defaultRule)
		}
	}
	return false, nil
}

// SetBalancer starts, changes or removes a balancer.
func (t *Term) SetBalancer(cfg schedule.BalancerConfig) (*Save, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	for _, id := range cfg.Stores {
		if t.Cluster.Store(id) == nil {
			return nil, errors.Errorf("store %d not found", id)
		}
	}
	return &Save{
		Ops: []Op{{schedulerPrefix + cfg.Name, mustJSON(cfg)}},
		take: func(now time.Time) {
			t.settings.schedulers[cfg.Name] = cfg
			if err := t.Schedule.SetBalancer(cfg, now); err != nil {
				panic("a scheduler that was checked is wrong: " + err.Error())
			}
			t.note(Event{Kind: SettingsChanged, Text: "scheduler " + cfg.Name + " was " + map[bool]string{
				true:  "removed",
				false: "set",
			}[cfg.Removed]})
		},
	}, nil
}

// TuneStore sets a store's weights and limits.
func (t *Term) TuneStore(id uint64, tuning cluster.Tuning) (*Save, error) {
	switch {
	case t.Cluster.Store(id) == nil:
		return nil, errors.Errorf("store %d not found", id)
	case tuning.LeaderWeight < 0 || tuning.RegionWeight < 0 || tuning.AddPeer < 0 || tuning.RemovePeer < 0:
		return nil, errors.Errorf("store %d: weights and limits must not be negative: %+v", id, tuning)
	}
	return &Save{
		Ops: []Op{{storeTuningKey(id), mustJSON(storeTuning{id, tuning})}},
		take: func(time.Time) {
			t.settings.tunings[id] = tuning
			t.Cluster.TuneStore(id, tuning)
		},
	}, nil
}

// Scatter moves a region to the stores where its group has the fewest peers. An error is the reason why the
// region cannot be moved now.
func (t *Term) Scatter(region uint64, group string, at Now) error {
	t.now = at
	return t.Schedule.Scatter(region, group, at.Now)
}
