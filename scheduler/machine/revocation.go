package machine

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// KeyUser is a process or a request that depends on keys: its own, and those of its authorities.
type KeyUser struct {
	Name string
	Keys []string
}

// RevokeKey revokes a public key, or undoes that. Without force it refuses a key that a running store or one
// of users depends on: the administrator, or the whole cluster, would be locked out.
func (t *Term) RevokeKey(q api.KeyRevocation, users []KeyUser, at Now) (*Save, error) {
	key, err := q.Key()
	switch {
	case err != nil:
		return nil, err
	case q.Undo:
		return t.changeAccess(t.access.WithoutRevoked(key))
	case q.Force:
		return t.revokeWithTokens(key, at)
	}
	for _, s := range t.Cluster.Stores() {
		switch name := fmt.Sprintf("store %d", s.ID()); {
		case s.Silent(at.Now) || !s.MayComeBack():
		case s.Self.Safeguards == nil:
			return nil, errors.Errorf("%s has not reported its key yet: try again in ten seconds", name)
		default:
			users = append(users, KeyUser{name, s.Self.Safeguards.Keys})
		}
	}
	var locked []string
	for _, u := range users {
		if slices.Contains(u.Keys, key) {
			locked = append(locked, u.Name)
		}
	}
	if len(locked) > 0 {
		return nil, errors.Errorf("this key is in use, by %s: replace that certificate first, or add --force to cut the "+
			"connections now", strings.Join(locked, ", "))
	}
	return t.revokeWithTokens(key, at)
}

// revokeWithTokens revokes a key, and atomically removes the tokens that it has created: its thief could
// otherwise keep any name's grants. They do not return with an undo, because administrators also undo the
// revocations of stolen keys whose certificates have expired.
func (t *Term) revokeWithTokens(key string, at Now) (*Save, error) {
	revocation, err := t.changeAccess(t.access.WithRevoked(key))
	_, others := t.TokensOf(key, at)
	if err != nil || len(others) == len(t.tokens) {
		return revocation, err
	}
	removal := t.saveTokens(others)
	return &Save{Ops: slices.Concat(revocation.Ops, removal.Ops), take: func(now time.Time) {
		revocation.Done(now)
		removal.Done(now)
	}}, nil
}

// checkNameKinds returns an error unless all running processes read the same name from a certificate. A grant
// would otherwise hold on only some of them.
func (t *Term) checkNameKinds(group Schedulers, at Now) error {
	const differs = "security.cert-name of %s differs from that of the scheduler that leads: it must be the same everywhere"
	if group.OtherNameKinds != "" {
		return errors.Errorf(differs, "scheduler "+group.OtherNameKinds)
	}
	for _, s := range t.Cluster.Stores() {
		var kinds []string
		if s.Self.Safeguards != nil {
			kinds = s.Self.Safeguards.NameKinds
		}
		if !s.Silent(at.Now) && len(s.Self.Members) > 0 && !slices.Equal(kinds, group.NameKinds) {
			return errors.Errorf(differs, fmt.Sprintf("store %d", s.ID()))
		}
	}
	return nil
}
