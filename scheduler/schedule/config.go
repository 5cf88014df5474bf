package schedule

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// Config is the scheduling configuration, which administrators change at run time. Its names are those of PD.
type Config struct {
	Limits
	Balance
	Repair
	Merge
	Replication
}

// Limits limits the operators and peers in flight.
type Limits struct {
	LeaderScheduleLimit    int `json:"leader-schedule-limit"`
	RegionScheduleLimit    int `json:"region-schedule-limit"`
	ReplicaScheduleLimit   int `json:"replica-schedule-limit"`
	MergeScheduleLimit     int `json:"merge-schedule-limit"`
	HotRegionScheduleLimit int `json:"hot-region-schedule-limit"`
	// MaxSnapshotCount and MaxPendingPeerCount are limits for each store: while it receives that many snapshots,
	// or that many of its peers are catching up, it gets no new peers.
	MaxSnapshotCount    int `json:"max-snapshot-count"`
	MaxPendingPeerCount int `json:"max-pending-peer-count"`
	// StoreLimitAddPeer and StoreLimitRemovePeer are the numbers of peers per minute that are added to and
	// removed from a store without its own limits.
	StoreLimitAddPeer    float64 `json:"store-limit-add-peer"`
	StoreLimitRemovePeer float64 `json:"store-limit-remove-peer"`
}

// Balance configures the balancing of stores.
type Balance struct {
	// LeaderSchedulePolicy is count or size: the measure by which leaders are balanced.
	LeaderSchedulePolicy string `json:"leader-schedule-policy"`
	// TolerantSizeRatio is the difference between stores, in regions of average size, that the balancers accept.
	// 0 derives it from the number of regions.
	TolerantSizeRatio float64 `json:"tolerant-size-ratio"`
	// LowSpaceRatio is the used share of a store's disk above which the store gets no more peers. Above
	// HighSpaceRatio, the store's score for regions rises with the used share.
	LowSpaceRatio  float64 `json:"low-space-ratio"`
	HighSpaceRatio float64 `json:"high-space-ratio"`
	// HotRegionCacheHitsThreshold is the number of reports in which a region must have been hot before it is
	// moved because of its load. The difference between the two stores must have lasted as long.
	HotRegionCacheHitsThreshold int `json:"hot-region-cache-hits-threshold"`
	// HaltScheduling stops all scheduling, except what an administrator requests.
	HaltScheduling bool `json:"halt-scheduling"`
}

// Repair configures the repair of regions.
type Repair struct {
	MaxStoreDownTime            Duration `json:"max-store-down-time"`
	EnableMakeUpReplica         bool     `json:"enable-make-up-replica"`
	EnableRemoveDownReplica     bool     `json:"enable-remove-down-replica"`
	EnableReplaceOfflineReplica bool     `json:"enable-replace-offline-replica"`
	EnableRemoveExtraReplica    bool     `json:"enable-remove-extra-replica"`
	EnableLocationReplacement   bool     `json:"enable-location-replacement"`
	EnableJointConsensus        bool     `json:"enable-joint-consensus"`
	// EnableRaftLearner adds each new peer as a learner, and promotes it when it has caught up.
	EnableRaftLearner bool `json:"enable-raft-learner"`
}

// Merge configures the merging of small regions. A merged region must stay well below the size at which
// regions are split.
type Merge struct {
	MaxMergeRegionSize int      `json:"max-merge-region-size"` // MiB
	MaxMergeRegionKeys int      `json:"max-merge-region-keys"`
	SplitMergeInterval Duration `json:"split-merge-interval"`
	EnableOneWayMerge  bool     `json:"enable-one-way-merge"`
}

// Small returns the bytes and keys up to which a region is merged. Settings beyond every real region are
// capped, because their products would overflow, and could prevent all merges.
func (m Merge) Small() (size, keys uint64) {
	const most = 1 << 40
	return min(uint64(m.MaxMergeRegionSize), most) << 20, min(uint64(m.MaxMergeRegionKeys), most)
}

// Replication describes the replicas of all regions, unless placement rules replace this description.
type Replication struct {
	MaxReplicas        int    `json:"max-replicas"`
	LocationLabels     Labels `json:"location-labels"`
	IsolationLevel     string `json:"isolation-level"`
	StrictlyMatchLabel bool   `json:"strictly-match-label"`
	// NoDefaultRule is true if the rule that these settings describe was removed, and only the other rules
	// apply. It is not an item of the configuration, because it changes together with the rules.
	NoDefaultRule bool `json:"-"`
}

// Duration is a duration in the form 30m.
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := time.ParseDuration(string(b))
	*d = Duration(v)
	return err
}

// Labels are names of store labels, separated by commas.
type Labels []string

// MarshalText implements encoding.TextMarshaler.
func (l Labels) MarshalText() ([]byte, error) { return []byte(strings.Join(l, ",")), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Labels) UnmarshalText(b []byte) error {
	*l = nil
	for _, s := range strings.Split(string(b), ",") {
		if s = strings.TrimSpace(s); s != "" {
			*l = append(*l, s)
		}
	}
	return nil
}

// DefaultConfig returns the configuration that applies while nothing is set.
func DefaultConfig() Config {
	return Config{
		Limits: Limits{
			LeaderScheduleLimit: 4, RegionScheduleLimit: 2048, ReplicaScheduleLimit: 64, MergeScheduleLimit: 8,
			HotRegionScheduleLimit: 4,
			MaxSnapshotCount:       64, MaxPendingPeerCount: 64, StoreLimitAddPeer: 15, StoreLimitRemovePeer: 15,
		},
		Balance: Balance{
			LeaderSchedulePolicy: "count", LowSpaceRatio: 0.8, HighSpaceRatio: 0.7, HotRegionCacheHitsThreshold: 3,
		},
		Repair: Repair{
			MaxStoreDownTime: Duration(30 * time.Minute), EnableMakeUpReplica: true, EnableRemoveDownReplica: true,
			EnableReplaceOfflineReplica: true,
			EnableRemoveExtraReplica:    true, EnableLocationReplacement: true, EnableJointConsensus: true,
			EnableRaftLearner: true,
		},
		Merge:       Merge{MaxMergeRegionSize: 20, MaxMergeRegionKeys: 200_000, SplitMergeInterval: Duration(time.Hour)},
		Replication: Replication{MaxReplicas: 3},
	}
}

// Check returns an error for an invalid configuration.
func (c *Config) Check() error {
	for _, one := range []struct {
		name  string
		value int
	}{
		{"leader-schedule-limit", c.LeaderScheduleLimit},
		{"region-schedule-limit", c.RegionScheduleLimit},
		{"replica-schedule-limit", c.ReplicaScheduleLimit},
		{"merge-schedule-limit", c.MergeScheduleLimit},
		{"hot-region-schedule-limit", c.HotRegionScheduleLimit},
		{"max-snapshot-count", c.MaxSnapshotCount},
		{"max-pending-peer-count", c.MaxPendingPeerCount},
		{"max-merge-region-size", c.MaxMergeRegionSize},
		{"max-merge-region-keys", c.MaxMergeRegionKeys},
		{"hot-region-cache-hits-threshold", c.HotRegionCacheHitsThreshold},
	} {
		if one.value < 0 {
			return errors.Errorf("%s is %d; it must not be negative", one.name, one.value)
		}
	}
	switch {
	case c.StoreLimitAddPeer <= 0 || c.StoreLimitRemovePeer <= 0:
		return errors.Errorf("store-limit-add-peer is %v and store-limit-remove-peer is %v; both must be above 0",
			c.StoreLimitAddPeer, c.StoreLimitRemovePeer)
	case c.MaxReplicas < 1 || c.MaxReplicas > 15:
		return errors.Errorf("max-replicas is %d; it must lie between 1 and 15", c.MaxReplicas)
	case c.LeaderSchedulePolicy != "count" && c.LeaderSchedulePolicy != "size":
		return errors.Errorf("leader-schedule-policy is %q; it must be count or size", c.LeaderSchedulePolicy)
	case c.TolerantSizeRatio < 0:
		return errors.Errorf("tolerant-size-ratio is %v; it must not be negative", c.TolerantSizeRatio)
	case c.LowSpaceRatio < 0 || c.LowSpaceRatio > 1 || c.HighSpaceRatio < 0 || c.HighSpaceRatio > 1 ||
		c.HighSpaceRatio > c.LowSpaceRatio:
		return errors.Errorf("high-space-ratio is %v and low-space-ratio is %v; both must lie between 0 and 1, the first not above the second",
			c.HighSpaceRatio, c.LowSpaceRatio)
	case c.MaxStoreDownTime <= 0:
		return errors.Errorf("max-store-down-time is %s; it must be above 0", time.Duration(c.MaxStoreDownTime))
	case c.SplitMergeInterval < 0:
		return errors.Errorf("split-merge-interval is %s; it must not be negative", time.Duration(c.SplitMergeInterval))
	}
	rule := placement.Rule{LocationLabels: c.LocationLabels}
	if level, labels := c.IsolationLevel, rule.Locations(); level != "" && !slices.Contains(labels, level) {
		return errors.Errorf("isolation-level is %q; it must be one of the location-labels %v", level, labels)
	}
	return errors.Annotate(placement.CheckLabels(c.LocationLabels), "location-labels")
}

// Names returns the names of all items.
func (c Config) Names() []string {
	var names []string
	for name := range c.fields() { // order-free: sorted below
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

func (c Config) fields() map[string]json.RawMessage {
	b, err := json.Marshal(c)
	if err != nil {
		panic("the configuration cannot be encoded: " + err.Error())
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(b, &fields); err != nil {
		panic("the configuration cannot be decoded: " + err.Error())
	}
	return fields
}

// With returns the configuration with other values, which have the form of a configuration file. It returns
// an error that describes invalid values.
func (c Config) With(values map[string]string) (Config, error) {
	fields := c.fields()
	for _, name := range sortedKeys(values) {
		old, ok := fields[name]
		if !ok {
			return c, errors.Errorf("config item %s not found", name)
		}
		value := []byte(values[name])
		if old[0] == '"' {
			value, _ = json.Marshal(values[name]) // a string always encodes
		}
		// A setting is no user's data.
		if what := c.takes(name); !json.Valid(value) || json.Unmarshal(fmt.Appendf(nil, "{%q:%s}", name, value),
			new(Config)) != nil {
			return c, errors.Errorf("%s cannot be %q; it must be %s", name, values[name], what)
		}
		fields[name] = value
	}
	b, err := json.Marshal(fields)
	if err != nil {
		return c, errors.Trace(err)
	}
	next, err := ParseConfig(b)
	next.NoDefaultRule = c.NoDefaultRule
	if next.IsolationLevel != "" { // release 0.7.0 cannot load a level without its labels
		next.LocationLabels = slices.Clone((&placement.Rule{LocationLabels: next.LocationLabels}).Locations())
	}
	return next, err
}

// takes describes the values that an item can have.
func (c Config) takes(name string) string {
	all := reflect.ValueOf(c)
	for i := range all.NumField() { // fields of the parts
		part := all.Field(i)
		for j := range part.NumField() {
			if part.Type().Field(j).Tag.Get("json") != name {
				continue
			}
			switch part.Field(j).Interface().(type) {
			case int:
				return "a whole number"
			case float64:
				return "a number"
			case bool:
				return "true or false"
			case Duration:
				return "a duration with its unit, such as 30m or 1h30m"
			case Labels:
				return "names of store labels with commas between them"
			}
		}
	}
	return "text"
}

// ParseConfig reads a configuration in JSON and checks it; missing items have their defaults.
func ParseConfig(b []byte) (Config, error) {
	c := DefaultConfig()
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&c); err != nil {
		return c, errors.Annotate(err, "scheduling configuration")
	}
	return c, c.Check()
}

func (c *Config) limits() operator.Limits {
	l := operator.NoLimits()
	l.Kind[operator.Leader] = c.LeaderScheduleLimit
	l.Kind[operator.Region] = c.RegionScheduleLimit
	l.Kind[operator.Replica] = c.ReplicaScheduleLimit
	l.Kind[operator.MergeRegions] = c.MergeScheduleLimit
	l.Kind[operator.HotRegion] = c.HotRegionScheduleLimit
	l.AddPeer, l.RemovePeer = c.StoreLimitAddPeer, c.StoreLimitRemovePeer
	return l
}

// DefaultRule returns the placement rule for the replication settings.
func (c *Config) DefaultRule() *placement.Rule {
	return &placement.Rule{
		GroupID: placement.DefaultGroup, ID: placement.DefaultID, Role: placement.Voter, Count: c.MaxReplicas,
		LocationLabels: c.LocationLabels, IsolationLevel: c.IsolationLevel,
	}
}
