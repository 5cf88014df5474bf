package machine

import (
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// originKey holds the cluster's api.Origin.
const originKey = "raft/status/origin"

// Origin returns the origin of a keyspace, or that of the cluster if it is later or the name is empty.
func (t *Term) Origin(keyspace string) api.Origin {
	if k, err := t.findKeyspace(keyspace); err == nil && k.Origin.Since > t.origin.Since {
		return k.Origin
	}
	return t.origin
}

// RecordRestore saves the origin of restored keys.
func (t *Term) RecordRestore(r api.Restored, at Now) (*Save, error) {
	if r.Cluster == 0 || r.Since > at.Timestamp {
		return nil, errors.New("a restore needs the ID of a cluster, and a timestamp that is not in the future")
	}
	if r.Keyspace == "" {
		return &Save{Ops: []Op{{originKey, mustJSON(r.Origin)}}, take: func(time.Time) { t.origin = r.Origin }}, nil
	}
	k, err := t.changeableKeyspace(r.Keyspace)
	if err != nil {
		return nil, err
	}
	next := *k
	next.Origin = r.Origin
	return t.saveKeyspace(next), nil
}

// newOrigin returns the origin of a new keyspace. The names of deleted keyspaces are not kept, so after the
// first deletion each new keyspace may be a successor.
func (k *keyspaces) newOrigin(at Now) api.Origin {
	if len(k.deleted) == 0 {
		return api.Origin{}
	}
	return api.Origin{Since: at.Timestamp}
}
