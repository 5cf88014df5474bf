// Package placement (internal) determines where the replicas of a range of keys belong: the rules, which
// rules apply to a region, and how well a region's peers fit them.
//
// Rules belong to groups. All rules whose range contains a key are ordered by group index, group id, rule
// index and rule id. A rule with Override removes the earlier ones of its group, and a group with Override
// removes all earlier groups (Set.For). The remaining rules are processed in order: each rule gets the peers
// that fit it best, and a peer without a rule is an orphan (FitRegion). The default rule, a number of voters
// spread over the location labels, is a rule like any other.
//
// All functions depend only on their arguments. The package uses the region and store types of
// scheduler/cluster.
package placement

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// The group and id of the default rule.
const (
	DefaultGroup = "pd"
	DefaultID    = "default"
)

// Role is the required role of a rule's peers.
type Role string

// The roles. A Voter may be leader or follower; Leader and Follower determine which.
const (
	Voter    Role = "voter"
	Leader   Role = "leader"
	Follower Role = "follower"
	Learner  Role = "learner"
)

// Op is the comparison of a label constraint.
type Op string

// The comparisons of a label with values.
const (
	In        Op = "in"
	NotIn     Op = "notIn"
	Exists    Op = "exists"
	NotExists Op = "notExists"
)

// Constraint is a condition on a store's label.
type Constraint struct {
	Key    string   `json:"key"`
	Op     Op       `json:"op"`
	Values []string `json:"values,omitempty"`
}

// Rule requires Count peers with a role, for all keys in [StartKey, EndKey), on stores whose labels satisfy
// all constraints. The peers should be as far apart as possible by the location labels, which are in
// descending order of importance. With an isolation level, two of them may not be on stores with the same
// value of this label. The field names are those of PD; keys are in hexadecimal digits.
type Rule struct {
	GroupID          string       `json:"group_id"`
	ID               string       `json:"id"`
	Index            int          `json:"index,omitempty"`
	Override         bool         `json:"override,omitempty"`
	StartKey         []byte       `json:"-"`
	EndKey           []byte       `json:"-"`
	Role             Role         `json:"role"`
	Count            int          `json:"count"`
	LabelConstraints []Constraint `json:"label_constraints,omitempty"`
	LocationLabels   []string     `json:"location_labels,omitempty"`
	IsolationLevel   string       `json:"isolation_level,omitempty"`
}

// usualLabels separate the replicas of a rule that names no location labels. A label that no store has
// separates nothing.
var usualLabels = []string{"zone", "rack", "host"}

// Locations returns the labels in which the stores of the rule's peers should differ, the most important
// first.
func (r *Rule) Locations() []string {
	if len(r.LocationLabels) == 0 {
		return usualLabels
	}
	return r.LocationLabels
}

type plainRule Rule

type ruleJSON struct {
	plainRule
	StartKey string `json:"start_key"`
	EndKey   string `json:"end_key"`
	// Witness requests replicas without data, which Shoal does not have.
	Witness bool `json:"is_witness,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (r Rule) MarshalJSON() ([]byte, error) {
	return json.Marshal(ruleJSON{
		plainRule: plainRule(r), StartKey: hex.EncodeToString(r.StartKey),
		EndKey: hex.EncodeToString(r.EndKey),
	})
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Rule) UnmarshalJSON(b []byte) error {
	var j ruleJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	if j.Witness {
		return errors.Errorf("rule %s/%s: is_witness must be false: every replica has the data", j.GroupID, j.ID)
	}
	start, err := hex.DecodeString(j.StartKey)
	if err != nil {
		return errors.Annotatef(err, "start_key %q must be hexadecimal digits", j.StartKey)
	}
	end, err := hex.DecodeString(j.EndKey)
	if err != nil {
		return errors.Annotatef(err, "end_key %q must be hexadecimal digits", j.EndKey)
	}
	*r = Rule(j.plainRule)
	if r.StartKey = start; len(start) == 0 {
		r.StartKey = nil
	}
	if r.EndKey = end; len(end) == 0 {
		r.EndKey = nil
	}
	return nil
}

// maxCount is the maximum number of replicas per rule.
const maxCount = 15

// Check returns an error for an invalid rule.
func (r *Rule) Check() error {
	switch {
	case r.GroupID == "" || r.ID == "":
		return errors.New("a rule needs a group_id and an id")
	case strings.Contains(r.GroupID, "/") || strings.Contains(r.ID, "/"):
		return errors.Errorf("rule %s/%s: a slash is not allowed in group_id and id", r.GroupID, r.ID)
	case !slices.Contains([]Role{Voter, Leader, Follower, Learner}, r.Role):
		return errors.Errorf("rule %s: role %q must be voter, leader, follower or learner", r.Name(), r.Role)
	case r.Count < 1 || r.Count > maxCount:
		return errors.Errorf("rule %s: count %d must lie between 1 and %d", r.Name(), r.Count, maxCount)
	case r.Role == Leader && r.Count > 1:
		return errors.Errorf("rule %s: there is only one leader, not %d", r.Name(), r.Count)
	case len(r.EndKey) > 0 && bytes.Compare(r.StartKey, r.EndKey) >= 0:
		return errors.Errorf("rule %s: its end_key %X is not above its start_key %X", r.Name(), r.EndKey, r.StartKey)
	case r.IsolationLevel != "" && !slices.Contains(r.LocationLabels, r.IsolationLevel):
		return errors.Errorf("rule %s: isolation_level %q is none of its location_labels %v", r.Name(), r.IsolationLevel,
			r.LocationLabels)
	}
	if err := CheckLabels(r.LocationLabels); err != nil {
		return errors.Annotatef(err, "rule %s: location_labels", r.Name())
	}
	for _, c := range r.LabelConstraints {
		switch c.Op {
		case In, NotIn:
			if len(c.Values) == 0 {
				return errors.Errorf("rule %s: the constraint on %q names no values", r.Name(), c.Key)
			}
		case Exists, NotExists:
		default:
			return errors.Errorf("rule %s: op %q must be in, notIn, exists or notExists", r.Name(), c.Op)
		}
	}
	return nil
}

// LongestLabel is the maximum length of a label's name or value in bytes.
const LongestLabel = 63

// PlainLabel reports whether a text has only letters, digits and - _ . / $, as required for labels that
// administrators set.
func PlainLabel(s string) bool {
	return strings.IndexFunc(s, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune("-_./$", c)
	}) < 0
}

// CheckLabels returns an error for invalid location labels, which are ordered by importance.
func CheckLabels(labels []string) error {
	for i, l := range labels {
		switch {
		case l == "":
			return errors.New("a label's name must not be empty")
		case len(l) > LongestLabel || !PlainLabel(l):
			return errors.Errorf("%q cannot be the name of a store's label; it must be at most %d letters, digits and - _ . / $",
				l, LongestLabel)
		case slices.Contains(labels[:i], l):
			return errors.Errorf("%q is named twice", l)
		}
	}
	return nil
}

// Name returns the group and id.
func (r *Rule) Name() string { return r.GroupID + "/" + r.ID }

// Admits reports whether a store's labels satisfy the constraints. A store with one of the labels engine,
// exclusive or $… is reserved for rules that name this label.
func (r *Rule) Admits(s *cluster.Store) bool {
	for _, l := range s.Meta.Labels {
		if setsApart(l.Key) && !slices.ContainsFunc(r.LabelConstraints, func(c Constraint) bool {
			return c.Key == l.Key &&
				c.Op == In
		}) {
			return false
		}
	}
	for _, c := range r.LabelConstraints {
		if !c.admits(s.Label(c.Key)) {
			return false
		}
	}
	return true
}

func setsApart(label string) bool {
	return strings.HasPrefix(label, "$") || label == "engine" || label == "exclusive"
}

func (c Constraint) admits(value string) bool {
	switch c.Op {
	case In:
		return value != "" && slices.Contains(c.Values, value)
	case NotIn:
		return !slices.Contains(c.Values, value)
	case Exists:
		return value != ""
	}
	return value == ""
}

// Group determines the order of its rules among those of other groups.
type Group struct {
	ID       string `json:"id"`
	Index    int    `json:"index,omitempty"`
	Override bool   `json:"override,omitempty"`
}

// Check returns an error for an invalid group.
func (g *Group) Check() error {
	if g.ID == "" || strings.Contains(g.ID, "/") {
		return errors.Errorf("the group id %q must not be empty or have a slash in it", g.ID)
	}
	return nil
}
