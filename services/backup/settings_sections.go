package backup

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

func (c *Cluster) readConfig(ctx context.Context, s *Settings) error {
	all, err := c.pd.Config(ctx)
	s.Config = make(map[string]any)
	for _, section := range []string{"schedule", "replication"} {
		for key, text := range all[section] {
			var value any
			if err := json.Unmarshal(text, &value); err != nil {
				return err
			}
			if _, repeats := value.(map[string]any); !repeats && value != nil { // an object repeats other keys in PD's form
				s.Config[section+"."+key] = value
			}
		}
	}
	return err
}

func (t *transfer) config() (c change) {
	values := make(map[string]any)
	for _, key := range slices.Sorted(maps.Keys(t.saved.Config)) {
		value := t.saved.Config[key]
		if present, known := t.present.Config[key]; known && !sameJSON(value, present) {
			values[key], c.what = value, append(c.what, fmt.Sprintf("%s = %v", key, value))
		}
	}
	if replicas, _ := values["replication.max-replicas"].(float64); int(replicas) > len(t.stores) {
		c.refusal = errors.Errorf("max-replicas is %.0f, and the cluster has %s", replicas, form.Count(len(t.stores), "store"))
	}
	c.apply = func(ctx context.Context) error {
		_, err := t.pd.SetConfig(ctx, values)
		return err
	}
	return c
}

func (c *Cluster) readPlacement(ctx context.Context, s *Settings) (err error) {
	s.Placement, err = c.pd.RuleBundles(ctx)
	return err
}

func rulesOf(bundles []api.RuleBundle) (all []*placement.Rule) {
	for _, b := range bundles {
		all = append(all, b.Rules...)
	}
	return all
}

func (t *transfer) placement() (c change) {
	bundles, present := slices.Clone(t.saved.Placement), rulesOf(t.present.Placement)
	for i := range bundles {
		bundles[i].Rules = t.translateRules(bundles[i].Rules)
	}
	wanted := rulesOf(bundles)
	for _, r := range wanted {
		if !slices.ContainsFunc(present, func(p *placement.Rule) bool { return sameJSON(p, r) }) {
			c.what, c.refusal = append(c.what, "rule "+r.Name()), cmp.Or(c.refusal, t.checkRule(r))
		}
	}
	if t.into != "" {
		c.apply = func(ctx context.Context) error {
			_, err := t.pd.SetRules(ctx, wanted)
			return err
		}
		return c
	}
	for _, p := range present {
		if len(wanted) > 0 && !slices.ContainsFunc(wanted, func(r *placement.Rule) bool { return r.Name() == p.Name() }) {
			c.what = append(c.what, "no rule "+p.Name())
		}
	}
	for _, b := range bundles {
		if slices.ContainsFunc(t.present.Placement, func(p api.RuleBundle) bool {
			return p.ID == b.ID && (p.Index != b.Index || p.Override != b.Override)
		}) {
			c.what = append(c.what, "group "+b.ID)
		}
	}
	c.optional = len(wanted) == 1 && t.saved.describes(wanted[0])
	c.apply = func(ctx context.Context) error { return t.pd.SetRuleBundles(ctx, bundles) }
	return c
}

// describes reports whether a rule is the default rule, and only repeats the section config.
func (s *Settings) describes(r *placement.Rule) bool {
	replicas, _ := s.Config["replication.max-replicas"].(float64)
	labels, _ := s.Config["replication.location-labels"].(string)
	level, _ := s.Config["replication.isolation-level"].(string)
	return sameJSON(r, &placement.Rule{
		GroupID: placement.DefaultGroup, ID: placement.DefaultID, Role: placement.Voter, Count: int(replicas),
		LocationLabels: strings.FieldsFunc(labels, func(c rune) bool { return c == ',' }), IsolationLevel: level,
	})
}

// checkRule returns an error if too few stores have the labels for a rule.
func (t *transfer) checkRule(r *placement.Rule) error {
	admitted := 0
	for i := range t.stores {
		if r.Admits(&cluster.Store{Meta: &t.stores[i].Store.Store}) {
			admitted++
		}
	}
	if admitted < r.Count {
		return errors.Errorf("rule %s needs %s, and %d of this cluster fit it: add or label stores first", r.Name(),
			form.Count(r.Count, "store"), admitted)
	}
	return nil
}

// translateRules returns rules with the IDs that their keyspaces have in the cluster. It omits the rules of
// keyspaces that get no rows.
func (t *transfer) translateRules(saved []*placement.Rule) (rules []*placement.Rule) {
	for _, r := range saved {
		moved := *r
		first, start, keepsStart := t.translateKey(r.StartKey, false)
		last, end, _ := t.translateKey(r.EndKey, true)
		if t.into != "" && (t.from == "" || first != t.from || last != t.from) || !keepsStart {
			continue
		}
		if moved.StartKey, moved.EndKey = start, end; t.into != t.from {
			moved.ID += "-" + t.into // the keyspace from may be in the same cluster
		}
		rules = append(rules, &moved)
	}
	return rules
}

// translateKey returns the saved keyspace of a rule's boundary, and the boundary in the cluster. It returns
// false if the cluster lacks the keyspace.
func (t *transfer) translateKey(key []byte, isEnd bool) (name string, moved []byte, exists bool) {
	id, prefixed := keyspace.IDOf(key)
	next := uint32(0)
	if isEnd && keyspace.IsBoundary(key) { // a keyspace ends where the next ID begins
		next = 1
	}
	at := slices.IndexFunc(t.saved.Keyspaces, func(k api.Keyspace) bool { return k.ID+next == id })
	if !prefixed || at < 0 {
		return "", key, true
	}
	name = t.saved.Keyspaces[at].Name
	target := name
	if name == t.from && t.into != "" {
		target = t.into
	}
	if id, exists = t.ids[target]; !exists {
		return name, key, false
	}
	moved = slices.Clone(key) // the memcomparable form of a key begins with its first bytes
	copy(moved, keyspace.Prefix(keyspace.Mode(key[0]), id+next))
	return name, moved, true
}

func (c *Cluster) readGrants(ctx context.Context, s *Settings) error {
	a, err := c.pd.Access(ctx)
	s.Access = access.Table{Mode: a.Mode, Grants: a.Grants, RevokedKeys: a.RevokedKeys}
	return err
}

// wantedGrants returns the table that the cluster has after a restore with grants.
func (t *transfer) wantedGrants() access.Table {
	saved := t.saved.Access
	if t.into == "" {
		saved.Grants = slices.DeleteFunc(slices.Clone(saved.Grants), func(g access.Grant) bool {
			_, exists := t.ids[g.Keyspace]
			return g.Keyspace != "" && !exists
		})
		return saved
	}
	wanted := t.present.Access
	wanted.Grants = slices.DeleteFunc(slices.Clone(wanted.Grants),
		func(g access.Grant) bool { return g.Keyspace == t.into })
	for _, g := range saved.Grants {
		if g.Keyspace == t.from && g.Right.ForKeys() {
			g.Keyspace = t.into
			wanted.Grants = append(wanted.Grants, g)
		}
	}
	return wanted
}

// without returns the grants of a that b lacks.
func without(a, b []access.Grant) []access.Grant {
	return slices.DeleteFunc(slices.Clone(a), func(g access.Grant) bool {
		return slices.ContainsFunc(b, func(o access.Grant) bool { return reflect.DeepEqual(g, o) })
	})
}

func (t *transfer) grants() (c change) {
	wanted, present := t.wantedGrants(), t.present.Access
	describe := func(g access.Grant) string {
		return strings.TrimSuffix(fmt.Sprintf("%s for %s in %s", g.Right, g.Certificate, g.Keyspace), " in ")
	}
	for _, g := range without(wanted.Grants, present.Grants) {
		c.what = append(c.what, describe(g))
	}
	for _, g := range without(present.Grants, wanted.Grants) {
		c.what = append(c.what, "no "+describe(g))
	}
	if wanted.Mode != present.Mode {
		c.what = append(c.what, "mode "+string(cmp.Or(wanted.Mode, "open")))
	}
	c.optional = len(t.saved.Access.Grants) == 0
	switch caller, err := t.caller(); {
	case err != nil:
		c.refusal = err
	case t.into == "" && !wanted.IsAdmin(caller):
		c.refusal = errors.Errorf("the saved grants do not give admin to %q, the certificate of this command: "+
			"use one that has it, or restore --without grants", caller)
	}
	c.apply = func(ctx context.Context) error { return t.setGrants(ctx, present, wanted) }
	return c
}

// revokeKeys revokes the keys that the backup's cluster had revoked, whatever else is restored. Both clusters
// usually trust the same authority, so a stolen key would read the restored rows.
func (r *restoring) revokeKeys(ctx context.Context) error {
	saved := r.Settings.Saved
	if saved == nil || len(saved.Access.RevokedKeys) == 0 || r.conn.Options().Files.Cert == "" {
		return nil
	}
	present, err := r.pd.Access(ctx)
	missing := slices.DeleteFunc(slices.Clone(saved.Access.RevokedKeys), func(key string) bool {
		return slices.Contains(present.RevokedKeys, key)
	})
	if err != nil || len(missing) == 0 {
		return err
	}
	r.Step("revoking " + form.Count(len(missing), "certificate"))
	for _, key := range missing {
		err := onceReported(ctx, func() error {
			_, err := r.pd.RevokeKey(ctx, api.KeyRevocation{Fingerprint: key})
			return err
		})
		if err != nil {
			return errors.Annotatef(err, "the backup's cluster has revoked the key %s, and no row is loaded until this one has", key)
		}
	}
	return r.awaitConfirmation(ctx)
}

// nameKinds returns the cluster's security.cert-name, which is empty for the default.
func (c *Cluster) nameKinds(ctx context.Context) ([]string, error) {
	g, err := c.pd.Gateway(ctx)
	if refused := new(pdapi.Error); stderrors.As(err, &refused) && refused.Code == http.StatusNotFound {
		return nil, nil // an earlier release reads only the common name
	}
	return g.NameKinds, err
}

// caller returns the name that the cluster reads from the command's certificate.
func (t *transfer) caller() (string, error) {
	files := t.conn.Options().Files
	if files.Cert == "" {
		return "", errors.New("grants are for the owners of certificates, and this cluster speaks plain text")
	}
	pair, err := rpc.LoadKeyPair(files.Cert, files.Key)
	if err != nil {
		return "", err
	}
	own := []*x509.Certificate{pair.Leaf} // the cluster has verified it
	state := &tls.ConnectionState{PeerCertificates: own, VerifiedChains: [][]*x509.Certificate{own}}
	return rpc.ClientName(state, t.kinds, nil, time.Now())
}

// setGrants changes the cluster's table grant by grant. The administrators come first, so that the caller is
// never locked out. A revocation may remove more than one grant, so the missing ones follow it.
func (c *Cluster) setGrants(ctx context.Context, present, wanted access.Table) (err error) {
	now := api.Access{Mode: present.Mode, Grants: present.Grants}
	for _, g := range without(wanted.Grants, now.Grants) {
		if err == nil && g.Right == access.Admin {
			now, err = c.pd.Grant(ctx, g)
		}
	}
	for range present.Grants {
		extra := without(now.Grants, wanted.Grants)
		if err != nil || len(extra) == 0 {
			break
		}
		r := access.Revocation{Certificate: extra[0].Certificate, Right: extra[0].Right}
		if extra[0].Right.ForKeys() {
			r.Keyspace = &extra[0].Keyspace
		}
		now, err = c.pd.Revoke(ctx, r)
	}
	for _, g := range without(wanted.Grants, now.Grants) {
		if err == nil {
			now, err = c.pd.Grant(ctx, g)
		}
	}
	if err == nil && wanted.Mode != access.Open && now.Mode == access.Open { // the scheduler enforces only after an audit
		now, err = c.pd.SetAccessMode(ctx, api.AccessMode{Mode: access.Audit})
	}
	if err == nil && wanted.Mode != access.Open && wanted.Mode != now.Mode {
		err = onceReported(ctx, func() error {
			_, err := c.pd.SetAccessMode(ctx, api.AccessMode{Mode: wanted.Mode, Force: true}) // the rows need their protection
			return err
		})
	}
	if err != nil {
		return err
	}
	return c.awaitConfirmation(ctx)
}

// awaitConfirmation returns when all stores know the grants and the revoked keys. Until then, others could
// read the rows that a store gets.
func (c *Cluster) awaitConfirmation(ctx context.Context) error {
	now, err := c.pd.Access(ctx)
	for began := time.Now(); err == nil && len(now.Unconfirmed) > 0; {
		if time.Since(began) > retryTimeout {
			return errors.Errorf("the stores %v have not confirmed the grants", now.Unconfirmed)
		}
		c.requestHeartbeats(ctx, now.Unconfirmed)
		wait.Sleep(ctx, 4*firstPause)
		if err = ctx.Err(); err == nil {
			now, err = c.pd.Access(ctx)
		}
	}
	return err
}

// reportedWithin is the time in which the stores of a new cluster report their certificates. Until then the
// scheduler refuses to enforce grants, and to revoke keys.
const reportedWithin = 30 * time.Second

// onceReported repeats a request that fails, for reportedWithin.
func onceReported(ctx context.Context, request func() error) error {
	for began := time.Now(); ; {
		err := request()
		if err == nil || time.Since(began) > reportedWithin || !wait.Sleep(ctx, time.Second) {
			return err
		}
	}
}
