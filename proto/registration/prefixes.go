package registration

import (
	"cmp"
	"slices"
)

// MaxPrefixes limits Activity.Prefixes.
const MaxPrefixes = 10

// PrefixRate is the usage per second of the keys that begin with a prefix.
type PrefixRate struct {
	// Keyspace is usage.NoKeyspace for keys outside of keyspaces.
	Keyspace uint32 `json:"keyspace"`
	// Prefix omits that of the keyspace. It is empty for keys that have nothing in common.
	Prefix []byte `json:"prefix,omitempty"`
	Rates
}

// BusiestPrefixes adds up the rates of equal prefixes, and returns at most MaxPrefixes, the busiest first.
func BusiestPrefixes(rates []PrefixRate) (sums []PrefixRate) {
	byKey := func(a, b PrefixRate) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), slices.Compare(a.Prefix, b.Prefix))
	}
	for _, r := range slices.SortedFunc(slices.Values(rates), byKey) {
		if last := len(sums) - 1; last >= 0 && byKey(sums[last], r) == 0 {
			sums[last].Add(r.Rates)
		} else {
			sums = append(sums, r)
		}
	}
	slices.SortStableFunc(sums, func(a, b PrefixRate) int { return cmp.Compare(b.Processors, a.Processors) })
	return sums[:min(len(sums), MaxPrefixes)]
}
