package ctl

import (
	"slices"

	"github.com/shoal-kv/shoal/proto/usage"
)

// tagsSince returns the usage of the tags between two reports of a store.
func tagsSince(before, after []usage.TagTotal) (used []usage.TagTotal) {
	totals := make(map[usage.Tag]usage.Amount)
	for _, t := range before {
		totals[t.Tag] = t.Amount
	}
	for _, t := range after {
		if t.Amount = t.Since(totals[t.Tag]); t.Amount != (usage.Amount{}) {
			used = append(used, t)
		}
	}
	return used
}

// hidesTags reports whether a store has removed the names of its tags, because the caller is no
// administrator.
func (u *usageBetween) hidesTags() bool {
	return slices.ContainsFunc(u.stores, func(s storeUsage) bool {
		return slices.ContainsFunc(s.tags, func(t usage.TagTotal) bool { return t.Name == "" })
	})
}

// addTags adds the usage by tag. The rest of a keyspace's usage gets a line without a tag.
func (u *usageBetween) addTags(add func(owner topOwner, a usage.Amount, seconds float64)) {
	owner := func(t usage.Tag) topOwner {
		if len(u.keyspaces) == 0 {
			return topOwner{Tag: t.Name}
		}
		return topOwner{Keyspace: u.keyspace(t.Keyspace), Tag: t.Name}
	}
	for _, s := range u.stores {
		rest := make(map[uint32]usage.Amount)
		for _, c := range s.clients {
			c.Add(rest[c.Keyspace])
			rest[c.Keyspace] = c.Amount
		}
		for _, t := range s.tags {
			add(owner(t.Tag), t.Amount, s.seconds)
			rest[t.Keyspace] = rest[t.Keyspace].Without(t.Amount)
		}
		for id, a := range rest { // order-free: they are added
			if a.Reads+a.Writes > 0 {
				add(owner(usage.Tag{Keyspace: id}), a, s.seconds)
			}
		}
	}
}
