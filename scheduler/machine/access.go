package machine

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// AccessKey holds the table of grants. Every member of the scheduler group reads it.
const AccessKey = "raft/access"

func accessOp(table access.Table) Op { return Op{AccessKey, mustJSON(&table)} }

// Access returns the table of grants.
func (t *Term) Access() access.Table { return t.access }

// Unconfirmed returns the IDs of the stores that may still follow earlier grants. A store of an earlier
// release confirms nothing, and is listed only while it is silent.
func (t *Term) Unconfirmed(at Now) (ids []uint64) {
	want := t.access.Fingerprint()
	for _, s := range t.Cluster.Stores() {
		if has := s.Self.Grants; s.MayComeBack() && has != want && (has != "" || s.Silent(at.Now)) {
			ids = append(ids, s.ID())
		}
	}
	return ids
}

// EnforcedRules returns the rules of the grants, or nil unless they are enforced. They change only with a
// Save.
func (t *Term) EnforcedRules() *access.Rules {
	if t.access.Mode != access.Enforced {
		return nil
	}
	c := registration.Cluster{Access: &t.access, Data: t.data, Keyspaces: t.toldKeyspaces()}
	return c.AccessRules()
}

// Grant gives a right to the owner of a certificate.
func (t *Term) Grant(g access.Grant) (*Save, error) {
	named := func(k api.Keyspace) bool { return k.Name == g.Keyspace && k.State != api.KeyspaceArchived }
	switch {
	case g.Keyspace != "" && !slices.ContainsFunc(t.Keyspaces(), named):
		return nil, errors.Errorf("keyspace does not exist: %q", g.Keyspace)
	case g.Keyspace == "" && len(g.Prefix) > 0 && t.data != "" && t.data != registration.RawData:
		return nil, errors.New("only raw keys can be granted by prefix, and this cluster has them only in keyspaces: name the keyspace")
	}
	return t.changeAccess(t.access.With(g))
}

// Revoke removes grants of a certificate.
func (t *Term) Revoke(r access.Revocation) (*Save, error) { return t.changeAccess(t.access.Without(r)) }

// Schedulers are the names in the certificates of the scheduler group.
type Schedulers struct {
	// Members are the names that the leader takes for those of members, its own first.
	Members []string
	// Others are the names of the other schedulers.
	Others []string
	// NameKinds is the leader's security.cert-name. OtherNameKinds names a scheduler with another one, if any.
	NameKinds      []string
	OtherNameKinds string
}

// SetAccessMode determines what happens to requests that no grant allows. admin is the name in the
// certificate of the administrator who requests this.
func (t *Term) SetAccessMode(mode access.Mode, admin string, group Schedulers, at Now) (*Save, error) {
	if mode == access.Enforced {
		if err := t.checkEnforceable(admin, group, at); err != nil {
			return nil, err
		}
	}
	return t.changeAccess(t.access.In(mode))
}

// fixedAfter is the time without a refusal after which a name's new grant counts as the missing one.
const fixedAfter = time.Minute

// CheckNoLockout returns an error if enforced grants would refuse a program that the audit has seen. own are
// the leader's refusals. A refusal is only a text, so no grant can be compared with it: a name that has
// grants counts while it is still being refused.
func (t *Term) CheckNoLockout(own []access.Refusal, at Now) error {
	if t.access.Mode == access.Enforced {
		return nil
	}
	all := [][]access.Refusal{own}
	for _, s := range t.Cluster.Stores() {
		all = append(all, s.Self.Refusals)
	}
	for _, r := range access.Merge(all...) {
		fixed := t.access.HasGrant(r.Certificate) && at.Wall.Sub(time.Unix(r.Last, 0)) >= fixedAfter
		if !fixed && !r.AsMember && !t.access.IsAdmin(r.Certificate) {
			return errors.Errorf("certificate '%s' would be locked out, because it may not %s: give the missing grants, "+
				"which `shoal ctl access list` shows, and wait a minute; or lock it out with --force", r.Certificate, r.May)
		}
	}
	return nil
}

// asMemberFor is how long a client that uses the certificate of the cluster's members prevents enforcement.
const asMemberFor = time.Minute

// checkEnforceable returns an error if enforced grants would lock out the administrator or a member of the
// cluster, or if they would not protect it.
func (t *Term) checkEnforceable(admin string, group Schedulers, at Now) error {
	switch {
	case t.access.Mode == access.Open:
		return errors.New("run `shoal ctl access audit` first: it shows which requests would be refused")
	case !t.access.IsAdmin(admin):
		return errors.Errorf("certificate '%s' has no grant for admin, and could not change anything afterwards: use one that has",
			admin)
	}
	if err := t.checkNameKinds(group, at); err != nil {
		return err
	}
	names := append([]string{group.Members[0]}, group.Others...)
	if slices.Contains(names, "") {
		return errors.New("the certificate of a scheduler has no common name: members are known by these names")
	}
	known := map[string][]string{"the scheduler": group.Members}
	for _, s := range t.Cluster.Stores() {
		if s.Silent(at.Now) {
			continue
		}
		if len(s.Self.Members) == 0 {
			return errors.Errorf("store %d has not reported the name in its certificate yet: try again in ten seconds", s.ID())
		}
		if s.Self.Members[0] == "" {
			return errors.Errorf("the certificate of store %d has no common name: members are known by these names", s.ID())
		}
		names = append(names, s.Self.Members[0])
		known[fmt.Sprintf("store %d", s.ID())] = s.Self.Members
		for _, r := range s.Self.Refusals {
			if r.AsMember && at.Wall.Sub(time.Unix(r.Last, 0)) < asMemberFor {
				return errors.Errorf("a client of store %d uses certificate '%s', which is that of the stores and schedulers: "+
					"give it one of its own, because that one may do everything", s.ID(), r.Certificate)
			}
		}
	}
	if slices.Contains(names, admin) {
		return errors.Errorf("certificate '%s' is that of the stores and schedulers: use one of your own", admin)
	}
	for _, who := range slices.Sorted(maps.Keys(known)) {
		for _, name := range names {
			if !slices.Contains(known[who], name) {
				return errors.Errorf("%s would refuse the member with certificate '%s': list the names of all stores and schedulers in "+
					"security.member-names, on all machines", who, name)
			}
		}
	}
	return nil
}

func (t *Term) changeAccess(next access.Table, err error) (*Save, error) {
	switch {
	case !t.Bootstrapped():
		return nil, ErrNotBootstrapped
	case err != nil:
		return nil, err
	}
	return &Save{Ops: []Op{accessOp(next)}, take: func(time.Time) { t.access = next }}, nil
}

// toldAccess returns the table as stores receive it; nil if it is empty.
func (t *Term) toldAccess() *access.Table {
	if t.access.Empty() {
		return nil
	}
	return &t.access
}

// recoveredAccess restores the grants from what a store has recorded.
func recoveredAccess(heard registration.Cluster) []Op {
	if heard.Access == nil {
		return nil
	}
	return []Op{accessOp(*heard.Access)}
}
