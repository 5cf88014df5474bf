package view

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// damagedBlobs adds a finding about each store in which a damaged file keeps deleted data from being freed.
func (e *examination) damagedBlobs(stores []*cluster.Store) {
	for _, s := range stores {
		if s.Self.DamagedBlob != "" && s.MayComeBack() {
			e.find(api.Risk, time.Time{}, "shoal ctl health",
				"the store rebuilds the damaged values from other replicas. If this finding stays, no intact replica "+
					"exists: overwrite or delete the keys that cannot be read, or replace the store",
				"store %d cannot free deleted large values, because its file %s is damaged", s.ID(), s.Self.DamagedBlob)
		}
	}
}
