package bundle

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/recovery"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// maxBoundaries limits the memory for boundaries. Beyond it, pseudonyms show only which keys are equal, not
// their order.
const maxBoundaries = 1 << 20

// hider replaces users' keys by pseudonyms. Within one archive these show which keys are equal, and their
// order. Boundary number 7 becomes key-7, and a key between it and the next boundary becomes key-7+ with some
// digits.
type hider struct {
	secret     []byte            // without it, a guessed key could be recognized by its digits
	boundaries [][]byte          // of the scheduler's regions, ascending
	rules      *strings.Replacer // of names of placement rules that contain keys
}

func newHider() hider {
	secret := make([]byte, sha256.Size)
	_, _ = rand.Read(secret) // never fails
	return hider{secret: secret, rules: strings.NewReplacer()}
}

// boundary adds the next boundary. It ignores one that is not after all others, which occurs when regions
// overlap.
func (h *hider) boundary(key []byte) {
	if n := len(h.boundaries); len(key) > 0 && n < maxBoundaries && (n == 0 || bytes.Compare(h.boundaries[n-1], key) < 0) {
		h.boundaries = append(h.boundaries, key)
	}
}

// key returns a key's pseudonym; an empty key is no key.
func (h *hider) key(key []byte) string {
	if len(key) == 0 {
		return ""
	}
	at, found := slices.BinarySearchFunc(h.boundaries, key, bytes.Compare)
	if found {
		return fmt.Sprintf("key-%d", at+1)
	}
	mac := hmac.New(sha256.New, h.secret)
	_, _ = mac.Write(key) // never fails
	return fmt.Sprintf("key-%d+%x", at, mac.Sum(nil)[:6])
}

// sentences hides keys and values in messages.
func (h *hider) sentences(text []byte) []byte { return unmark(log.Hide(h.marked(text))) }

// names hides the keys in the names of placement rules.
func (h *hider) names(text []byte) []byte { return unmark(h.marked(text)) }

// mark interrupts the pseudonym of a rule, which log.Hide would otherwise take for a name with keys.
const mark = "\x00rule\x00"

func (h *hider) marked(text []byte) []byte { return []byte(h.rules.Replace(string(text))) }

func unmark(text []byte) []byte { return []byte(strings.ReplaceAll(string(text), mark, "")) }

// ruleNames prepares the replacement of rules' names that contain keys, which begin with prefix.
func (h *hider) ruleNames(rules []*placement.Rule, prefix string) {
	var pairs [][2]string
	for _, r := range rules {
		if strings.HasPrefix(r.ID, prefix) {
			pairs = append(pairs, [2]string{r.ID, prefix + mark + h.key(r.StartKey) + "-" + h.key(r.EndKey)})
		}
	}
	// Longer names first, because a name may begin with another one.
	slices.SortFunc(pairs, func(a, b [2]string) int { return cmp.Compare(len(b[0]), len(a[0])) })
	var flat []string
	for _, p := range pairs {
		flat = append(flat, p[:]...)
	}
	h.rules = strings.NewReplacer(flat...)
}

// shownRule is a placement rule without its keys.
type shownRule struct {
	Group       string                 `json:"group_id"`
	ID          string                 `json:"id"`
	Index       int                    `json:"index,omitempty"`
	Override    bool                   `json:"override,omitempty"`
	Start       string                 `json:"start_key"`
	End         string                 `json:"end_key"`
	Role        placement.Role         `json:"role"`
	Count       int                    `json:"count"`
	Constraints []placement.Constraint `json:"label_constraints,omitempty"`
	Locations   []string               `json:"location_labels,omitempty"`
	Isolation   string                 `json:"isolation_level,omitempty"`
}

func (h *hider) rule(r *placement.Rule) shownRule {
	return shownRule{
		Group: r.GroupID, ID: r.ID, Index: r.Index, Override: r.Override, Start: h.key(r.StartKey), End: h.key(r.EndKey),
		Role: r.Role, Count: r.Count, Constraints: r.LabelConstraints, Locations: r.LocationLabels,
		Isolation: r.IsolationLevel,
	}
}

// shownRegion is a region as the scheduler knows it. Start and End replace the keys in JSON.
type shownRegion struct {
	api.Region
	Start string `json:"start_key"`
	End   string `json:"end_key"`
}

func (h *hider) region(r api.Region) shownRegion {
	return shownRegion{r, h.key(r.StartKey), h.key(r.EndKey)}
}

// shownReplica is a replica as its store knows it.
type shownReplica struct {
	recovery.Replica
	Region shownMeta `json:"region"`
}

type shownMeta struct {
	ID    uint64              `json:"id"`
	Start string              `json:"start_key"`
	End   string              `json:"end_key"`
	Epoch *metapb.RegionEpoch `json:"epoch"`
	Peers []*metapb.Peer      `json:"peers"`
}

func (h *hider) replica(r recovery.Replica) shownReplica {
	m := r.Region
	return shownReplica{r, shownMeta{
		m.GetId(), h.key(m.GetStartKey()), h.key(m.GetEndKey()), m.GetRegionEpoch(), m.GetPeers(),
	}}
}

// shownBuilds is the state of an upgrade, which includes the cluster's grants.
type shownBuilds struct {
	api.Upgrade
	Access *shownGrants `json:"access,omitempty"`
}

type shownGrants struct {
	access.Table
	Grants []shownGrant `json:"grants,omitempty"`
}

type shownGrant struct {
	access.Grant
	Prefix string `json:"prefix,omitempty"`
}

func (h *hider) grants(table *access.Table) *shownGrants {
	if table == nil {
		return nil
	}
	shown := &shownGrants{Table: *table}
	for _, g := range table.Grants {
		shown.Grants = append(shown.Grants, shownGrant{g, h.key(g.Prefix)})
	}
	return shown
}
