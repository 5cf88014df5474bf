package registration

import (
	"maps"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
)

// Store.TTL is true if a store keeps raw values with their expiry. Other stores, tools and the first
// release's data have this mode as a label of metapb.Store. Because administrators change labels, the
// scheduler removes that label when it receives a store, and adds it when another process reads the store.

// TTLLabel is the key of this label, and ttlValue its only value.
const (
	TTLLabel = "raw-values"
	ttlValue = "ttl"
)

// MarkTTL returns the store with the label if ttl is true, and without it otherwise. It does not change s.
func MarkTTL(s *metapb.Store, ttl bool) *metapb.Store {
	if !ttl && !MarkedTTL(s) {
		return s
	}
	next := *s
	next.Labels = slices.DeleteFunc(slices.Clone(s.Labels), isTTL)
	if ttl {
		next.Labels = append(next.Labels, &metapb.StoreLabel{Key: TTLLabel, Value: ttlValue})
	}
	return &next
}

// MarkedTTL reports whether the store has the label.
func MarkedTTL(s *metapb.Store) bool { return slices.ContainsFunc(s.GetLabels(), isTTL) }

func isTTL(l *metapb.StoreLabel) bool { return l.Key == TTLLabel }

// OperatorsLabels returns the labels that an administrator sets on a store, without TTLLabel, which only the
// store itself sets. It returns an error if the administrator changes that label. The current value is
// accepted, because programs write back the labels that they have read.
func OperatorsLabels(labels map[string]string, ttl bool) (map[string]string, error) {
	value, told := labels[TTLLabel]
	if !told {
		return labels, nil
	}
	if (value == ttlValue) != ttl || value != "" && value != ttlValue {
		return nil, errors.Errorf("the label %s cannot be changed: it says whether the store was made with "+
			"storage.enable-ttl", TTLLabel)
	}
	labels = maps.Clone(labels)
	delete(labels, TTLLabel)
	return labels, nil
}
